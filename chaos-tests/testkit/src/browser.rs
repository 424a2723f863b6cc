//! Headless Chromium, controlled through two pipes: <https://chromedevtools.github.io/devtools-protocol/>.

#![allow(clippy::unwrap_used, reason = "support code fails its test by a panic")]

use std::{
    collections::BTreeMap,
    fs::File,
    io::{BufRead as _, BufReader, Write as _},
    process::{Child, Command, Stdio},
    sync::mpsc::{Receiver, channel},
    time::{Duration, Instant},
};

use nix::{sys::stat::Mode, unistd::mkfifo};
use serde_json::{Value, json};
use tempfile::TempDir;

/// Timeout for every condition, far longer than needed even on a busy machine.
const PATIENCE: Duration = Duration::from_secs(240);

/// Pause between two checks of a condition.
const BETWEEN_QUESTIONS: Duration = Duration::from_millis(20);

/// A JavaScript function that scrolls an element into view and returns its box. If the element then moves, the page
/// gets no further mouse events until the call of `endWatch`. That returns true if the mouse has missed the element,
/// also because the browser has dropped its events, as it does until it shows a new page.
const WATCH_PLACE: &str = "(element) => {
    element.scrollIntoView({ block: 'nearest', behavior: 'instant' });
    const box = element.getBoundingClientRect();
    const watch = new AbortController();
    let hasMoved = false;
    let hasBegun = false;
    const guard = (event) => {
        const { x, y } = element.getBoundingClientRect();
        hasMoved ||= element.isConnected && (x !== box.x || y !== box.y);
        hasBegun ||= event.type === 'mousemove' || event.type === 'mousedown';
        if (event.type === 'click') watch.abort();
        if (!hasMoved) return;
        event.preventDefault();
        event.stopImmediatePropagation();
    };
    for (const kind of ['mousemove', 'mousedown', 'mouseup', 'click']) {
        addEventListener(kind, guard, { capture: true, signal: watch.signal });
    }
    window.endWatch = () => {
        watch.abort();
        return hasMoved || !hasBegun;
    };
    return box;
}";

/// A row of a table on the screen, by column.
#[derive(Debug)]
pub struct Row(pub BTreeMap<String, String>);

impl Row {
    /// Returns the number in a cell such as `1,250` or `4.00 %`. A dash is 0.
    pub fn number(&self, column: &str) -> f64 {
        let number = self.0[column]
            .split(' ')
            .next()
            .unwrap()
            .replace(',', "")
            .replace('–', "0")
            .parse();
        number.unwrap_or_else(|_| panic!("no number for {column} in {self:?}"))
    }
}

/// A browser with one page.
pub struct Browser {
    child: Child,
    _directory: TempDir,
    commands: File,
    messages: Receiver<Value>,
    session: String,
    last: u64,
    /// URLs that the browser requested.
    pub requests: Vec<String>,
    /// Errors and warnings of the page.
    pub complaints: Vec<String>,
}

impl Browser {
    /// Starts the browser. Without Chromium the test fails: `cargo xtask setup` installs it.
    pub fn start() -> Self {
        let directory = TempDir::new().unwrap();
        let [input, output] = ["in", "out"].map(|name| directory.path().join(name));
        for pipe in [&input, &output] {
            mkfifo(pipe, Mode::S_IRWXU).unwrap();
        }
        let script = "exec chromium --headless --no-sandbox --disable-gpu --remote-debugging-pipe \
                      --no-first-run --disable-background-networking --disable-component-update \
                      --allow-pre-commit-input \
                      --hide-scrollbars --user-data-dir=\"$3\" about:blank 3<\"$1\" 4>\"$2\"";
        let mut command = Command::new("sh");
        command
            .args(["-c", script, "sh"])
            .args([&input, &output, &directory.path().join("profile")])
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let found = Command::new("chromium").arg("--version").output();
        assert!(
            found.is_ok_and(|found| found.status.success()),
            "there is no chromium: `cargo xtask setup` installs it"
        );
        let child = command.spawn().unwrap();
        let commands = File::options().write(true).open(&input).unwrap();
        let answers = File::open(&output).unwrap();
        let (sender, messages) = channel();
        std::thread::spawn(move || {
            for message in BufReader::new(answers).split(0) {
                let Ok(message) = message else { return };
                let message = serde_json::from_slice(&message).expect("JSON from the browser");
                if sender.send(message).is_err() {
                    return;
                }
            }
        });
        let mut browser = Self {
            child,
            _directory: directory,
            commands,
            messages,
            session: String::new(),
            last: 0,
            requests: Vec::new(),
            complaints: Vec::new(),
        };
        let page = browser.does("Target.createTarget", json!({ "url": "about:blank" }));
        let attached = json!({ "targetId": page["targetId"], "flatten": true });
        let attached = browser.does("Target.attachToTarget", attached);
        browser.session = attached["sessionId"].as_str().unwrap().to_owned();
        for domain in ["Page", "Runtime", "Network", "Log", "Performance"] {
            browser.does(&format!("{domain}.enable"), json!({}));
        }
        browser
    }

    /// Runs a command.
    pub fn does(&mut self, method: &str, parameters: Value) -> Value {
        let done = self.tried(method, parameters);
        done.unwrap_or_else(|error| panic!("{method}: {error}"))
    }

    /// Runs a command, and returns the browser's error if it refuses.
    fn tried(&mut self, method: &str, parameters: Value) -> Result<Value, Value> {
        self.last += 1;
        let mut command = json!({ "id": self.last, "method": method, "params": parameters });
        if !self.session.is_empty() {
            command["sessionId"] = json!(self.session);
        }
        write!(self.commands, "{command}\0").unwrap();
        self.commands.flush().unwrap();
        loop {
            let message = self.messages.recv_timeout(PATIENCE);
            let message = message.unwrap_or_else(|_| panic!("no answer to {method}"));
            if message["id"] == self.last {
                if message["error"].is_null() {
                    return Ok(message["result"].clone());
                }
                return Err(message["error"].clone());
            }
            self.observe(&message);
        }
    }

    /// Processes the browser's events for this time.
    fn listen(&mut self, time: Duration) {
        let end = Instant::now() + time;
        while let Some(left) = end.checked_duration_since(Instant::now()) {
            match self.messages.recv_timeout(left) {
                Ok(message) => self.observe(&message),
                Err(_) => return,
            }
        }
    }

    fn observe(&mut self, message: &Value) {
        let of = &message["params"];
        match message["method"].as_str() {
            Some("Network.requestWillBeSent") => {
                let url = of["request"]["url"].as_str().unwrap_or_default();
                self.requests.push(url.to_owned());
            }
            Some("Runtime.exceptionThrown") => {
                self.complaints.push(of["exceptionDetails"].to_string());
            }
            Some("Log.entryAdded") => self.complaints.push(of["entry"].to_string()),
            _ => {}
        }
    }

    /// Returns the value of an expression in the page, which must stay open meanwhile.
    pub fn value(&mut self, expression: &str) -> Value {
        let parameters = json!({
            "expression": expression, "returnByValue": true, "awaitPromise": true,
        });
        let result = self.does("Runtime.evaluate", parameters);
        assert!(
            result["exceptionDetails"].is_null(),
            "{expression}: {result}"
        );
        result["result"]["value"].clone()
    }

    /// Waits until an expression is true, in this page or a later one.
    ///
    /// This polls, because a promise in a page that is being closed never resolves. The browser refuses
    /// requests between two pages, and an early request may fail to read an element; both are repeated.
    pub fn until(&mut self, expression: &str) {
        let begun = Instant::now();
        let question = json!({ "expression": format!("Boolean({expression})") });
        loop {
            let answer = self.tried("Runtime.evaluate", question.clone());
            if answer
                .as_ref()
                .is_ok_and(|answer| answer["result"]["value"] == true)
            {
                return;
            }
            if begun.elapsed() > PATIENCE {
                let text = json!({ "expression": "document.body?.innerText.slice(0, 2000)" });
                let text = self.tried("Runtime.evaluate", text);
                let complaints = &self.complaints;
                panic!("never: {expression}\n{answer:?}\n{complaints:#?}\n{text:?}");
            }
            self.listen(BETWEEN_QUESTIONS);
        }
    }

    /// Waits until the page has been laid out and painted again.
    pub fn painted(&mut self) {
        self.value(
            "new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))",
        );
    }

    /// Opens a URL, and waits until the page is loaded.
    pub fn open(&mut self, url: &str) {
        self.does("Page.navigate", json!({ "url": url }));
        self.until(&format!(
            "document.readyState === 'complete' && location.href === '{url}'"
        ));
    }

    /// Returns the rows of the table with this label, each with the first line of its cells by column.
    pub fn table(&mut self, label: &str) -> Vec<Row> {
        let rows = self.value(&format!(
            "[...document.querySelectorAll('table[aria-label=\"{label}\"] tbody tr')].map((row) => \
             Object.fromEntries([...row.cells].map((cell) => \
             [row.closest('table').rows[0].cells[cell.cellIndex].textContent, cell.innerText.split('\\n')[0]])))"
));
        serde_json::from_value::<Vec<_>>(rows)
            .unwrap()
            .into_iter()
            .map(Row)
            .collect()
    }

    /// Points at the last step of a chart, and returns the text of the first value in its legend.
    pub fn read_chart(&mut self, group: &str) -> String {
        let part =
            |selector: &str| format!("document.querySelector('[data-group={group}] {selector}')");
        self.until(&part(".lines span"));
        let begun = Instant::now();
        // The legend loses its values if the page moves the chart away from the mouse.
        loop {
            self.use_mouse(
                &part(".u-over"),
                "[box.right - 2, box.top + 9]",
                &[json!({ "type": "mouseMoved" })],
            );
            self.painted();
            if let Value::String(text) = self.value(&format!("{}?.textContent", part(".lines b"))) {
                return text;
            }
            assert!(
                begun.elapsed() < PATIENCE,
                "the chart {group} shows no value"
            );
        }
    }

    /// Waits until the page shows a text.
    pub fn shows(&mut self, text: &str) {
        self.until(&format!(
            "document.body.innerText.includes({})",
            json!(text)
        ));
    }

    /// Presses a key.
    pub fn press(&mut self, key: &str) {
        let text = if key.len() == 1 { key } else { "" };
        for kind in ["keyDown", "keyUp"] {
            let mut event = json!({ "type": kind, "key": key });
            if key == "Escape" {
                // The browser itself handles this key, by its code.
                event["windowsVirtualKeyCode"] = json!(27);
            }
            if kind == "keyDown" && !text.is_empty() {
                event["text"] = json!(text);
            }
            self.does("Input.dispatchKeyEvent", event);
        }
    }

    /// Sets the window's size and the preferred colour scheme.
    pub fn looks(&mut self, width: u32, height: u32, scheme: &str) {
        let size = json!({
            "width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 500,
        });
        self.does("Emulation.setDeviceMetricsOverride", size);
        let features = json!([{ "name": "prefers-color-scheme", "value": scheme }]);
        self.does(
            "Emulation.setEmulatedMedia",
            json!({ "features": features }),
        );
        // An empty page uses another width on phones.
        self.until(&format!(
            "innerWidth === {width} || location.protocol === 'about:'"
        ));
        self.painted();
    }

    /// Scrolls an element into view, and taps or clicks its centre.
    pub fn click(&mut self, selector: &str) {
        let events = ["mousePressed", "mouseReleased"]
            .map(|kind| json!({ "type": kind, "button": "left", "clickCount": 1 }));
        self.use_mouse(
            &format!("document.querySelector({})", json!(selector)),
            "[box.x + box.width / 2, box.y + box.height / 2]",
            &events,
        );
    }

    /// Sends mouse events to a point in the `box` of an element, once the element stays in its place for all of them.
    ///
    /// A live page can move at any time, as when a notice appears. A click that reaches the element is never repeated.
    fn use_mouse(&mut self, element: &str, point: &str, events: &[Value]) {
        let begun = Instant::now();
        loop {
            let place = self.value(&format!("((box) => {point})(({WATCH_PLACE})({element}))"));
            for mut event in events.iter().cloned() {
                event["x"] = place[0].clone();
                event["y"] = place[1].clone();
                self.does("Input.dispatchMouseEvent", event);
            }
            // A click that has opened another page leaves no function to call.
            let has_missed = self.tried(
                "Runtime.evaluate",
                json!({ "expression": "window.endWatch?.()" }),
            );
            if !has_missed.is_ok_and(|reply| reply["result"]["value"] == true) {
                return;
            }
            assert!(
                begun.elapsed() < PATIENCE,
                "the mouse never reaches {element}"
            );
        }
    }

    /// Returns the size of the JavaScript heap after garbage collection, in bytes.
    pub fn heap(&mut self) -> u64 {
        self.does("HeapProfiler.collectGarbage", json!({}));
        let metrics = self.does("Performance.getMetrics", json!({}));
        let metrics = metrics["metrics"].as_array().unwrap();
        let used = metrics
            .iter()
            .find(|metric| metric["name"] == "JSHeapUsedSize");
        used.unwrap()["value"].as_f64().unwrap() as u64
    }

    /// Saves a screenshot if `WEIR_PICTURES` contains a directory.
    pub fn picture(&mut self, name: &str) {
        let Ok(directory) = std::env::var("WEIR_PICTURES") else {
            return;
        };
        let picture = self.does("Page.captureScreenshot", json!({ "format": "png" }));
        let bytes = base64(picture["data"].as_str().unwrap());
        std::fs::write(format!("{directory}/{name}.png"), bytes).unwrap();
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn base64(text: &str) -> Vec<u8> {
    let value = |byte: u8| match byte {
        b'A'..=b'Z' => u32::from(byte - b'A'),
        b'a'..=b'z' => u32::from(byte - b'a') + 26,
        b'0'..=b'9' => u32::from(byte - b'0') + 52,
        b'+' => 62,
        _ => 63,
    };
    let digits: Vec<u8> = text.bytes().filter(|byte| *byte != b'=').collect();
    let groups = digits.chunks(4).flat_map(|group| {
        let bits = group
            .iter()
            .fold(0, |bits, digit| bits << 6 | value(*digit));
        let bits = bits << (6 * (4 - group.len()));
        bits.to_be_bytes().into_iter().skip(1).take(group.len() - 1)
    });
    groups.collect()
}
