//! Time and memory that a daemon needs to load a long list, in each published form.

use std::{
    fmt::Write as _,
    fs::{self, File},
    io::{BufWriter, Write as _},
    net::Ipv4Addr,
    path::Path,
};

use anyhow::Result;
use clap::Args;
use serde::Serialize;
use weir_chaos::{clock, process, progress};
use weir_language::MAX_LIST_PREFIXES;

use crate::{
    footprint::{DIRECTORY, Footprint},
    testbed::Testbed,
    variant::{Daemon, Weir},
};

/// A form of list: its name, the texts before and behind the entries, and the entry for a /28.
struct Form(&'static str, [&'static str; 2], fn(Ipv4Addr) -> String);

/// The forms, the plain one first. Entries are as long as those of their publishers.
const FORMS: [Form; 9] = [
    Form("plain", ["", ""], |net| format!("{net}/28\n")),
    Form("comments behind `;`", ["; A list\n", "; EOF\n"], |net| {
        format!("{net}/28 ; SBL123456\n")
    }),
    Form("columns", ["", ""], |net| {
        format!("{net}/28,US,US-CA,San Francisco,\n")
    }),
    Form("ranges", ["", ""], |net| {
        let [a, b, c, d] = net.octets();
        let start = format!("{a:03}.{b:03}.{c:03}");
        format!(
            "{start}.{d:03} - {start}.{:03} , 000 , An organisation\n",
            d + 15
        )
    }),
    Form(
        "`ipset save`",
        ["create listed hash:net timeout 0 comment\n", ""],
        |net| format!("add listed {net}/28 timeout 86400 comment \"a scanner\"\n"),
    ),
    Form("Tor's exits", ["", ""], |net| {
        const TIME: &str = "2026-01-01 12:00:00";
        let node = net.to_bits();
        format!(
            "ExitNode {node:040X}\nPublished {TIME}\nLastStatus {TIME}\nExitAddress {net} {TIME}\n"
        )
    }),
    Form("JSON in lines", ["", "{\"type\":\"metadata\"}\n"], |net| {
        format!("{{\"cidr\":\"{net}/28\",\"sblid\":\"SBL123456\",\"rir\":\"ripencc\"}}\n")
    }),
    Form("JSON, strings", ["{\"addresses\":[", "\"\"]}"], |net| {
        format!("\"{net}/28\",")
    }),
    Form(
        "JSON, objects",
        ["{\n  \"prefixes\": [\n", "    {}\n  ]\n}\n"],
        |net| {
            format!(
                "    {{\n      \"ip_prefix\": \"{net}/28\",\n      \"region\": \"ap-southeast-2\",\n      \
             \"service\": \"AMAZON\",\n      \"network_border_group\": \"ap-southeast-2\"\n    }},\n"
            )
        },
    ),
];

/// Options of the measurement.
#[derive(Debug, Args)]
pub(crate) struct Lists {
    /// Number of entries in each list
    #[arg(
        long,
        value_name = "N",
        default_value_t = MAX_LIST_PREFIXES as u32,
        value_parser = clap::value_parser!(u32).range(1..=MAX_LIST_PREFIXES as i64)
    )]
    entries: u32,
    /// Number of loads of each list; the quickest counts
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    /// Print one JSON object on standard output; progress goes to standard error
    #[arg(long)]
    json: bool,
}

/// The cost of one form.
#[derive(Debug, Serialize)]
struct Row {
    form: &'static str,
    file_mb: f64,
    /// Time from the start of `weir-node run` until the list is in force. It checks the list, then loads it.
    seconds: f64,
    /// The ratio of that time to the one for the plain list.
    ratio: f64,
    /// Peak of the resident memory, without the kernel's maps.
    peak_mb: f64,
}

impl Lists {
    pub(crate) fn run(&self) -> Result<()> {
        let _footprint = Footprint::claim()?;
        let testbed = Testbed::prepare()?;
        let mut rows: Vec<Row> = Vec::new();
        for form in &FORMS {
            let plain = rows.first().map(|plain| plain.seconds);
            rows.push(progress::step(form.0, || {
                self.measure(form, &testbed, plain)
            })?);
        }
        if self.json {
            println!(
                "{}",
                serde_json::json!({ "entries": self.entries, "rows": rows })
            );
        } else {
            print!("{}", markdown(&rows));
        }
        Ok(())
    }

    fn measure(&self, form: &Form, testbed: &Testbed, plain: Option<f64>) -> Result<Row> {
        let list = Path::new(DIRECTORY).join("list.txt");
        self.write(form, &list)?;
        let limits = format!(
            "version = 1\n[[limit]]\nname = \"listed\"\nfrom_file = \"{}\"\nrate = \"1k packets/s\"\n",
            list.display()
        );
        let weir_node = process::program("weir-node")?;
        let (mut seconds, mut peak_kib) = (f64::INFINITY, 0);
        for _ in 0..self.runs {
            let site = testbed.site()?;
            let begun = clock::boot_time();
            let daemon = Daemon::start(&Weir::NOTHING, &limits, &site, &weir_node)?;
            seconds = seconds.min((clock::boot_time() - begun).as_secs_f64());
            peak_kib = peak_kib.max(daemon.peak_kib()?);
        }
        Ok(Row {
            form: form.0,
            file_mb: fs::metadata(&list)?.len() as f64 / 1e6,
            seconds,
            ratio: seconds / plain.unwrap_or(seconds),
            peak_mb: peak_kib as f64 * 1_024.0 / 1e6,
        })
    }

    /// Writes a list of different networks. They are in order, so that sorting hides little of the parser's time.
    fn write(&self, Form(_, [head, tail], entry): &Form, path: &Path) -> Result<()> {
        let mut file = BufWriter::new(File::create(path)?);
        file.write_all(head.as_bytes())?;
        for index in 0..self.entries {
            let net = Ipv4Addr::from_bits((11 << 24) + (index << 10));
            file.write_all(entry(net).as_bytes())?;
        }
        file.write_all(tail.as_bytes())?;
        Ok(file.flush()?)
    }
}

fn markdown(rows: &[Row]) -> String {
    let mut table = String::from(
        "| form | file, MB | in force after, s | ratio to plain | most memory, MB |\n| --- | --- | --- | --- | --- |\n",
    );
    for row in rows {
        let _ = writeln!(
            table,
            "| {} | {:.0} | {:.2} | {:.2} | {:.0} |",
            row.form, row.file_mb, row.seconds, row.ratio, row.peak_mb
        );
    }
    table
}
