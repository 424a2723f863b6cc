//! `weir top`.

use std::{
    io::{self, Write as _},
    process::ExitCode,
    thread,
    time::Duration,
};

use anyhow::Context as _;
use ratatui::crossterm::event::{self, Event};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::mpsc,
    task::JoinHandle,
    time::{Instant, MissedTickBehavior, interval, sleep_until},
};
use tonic::{Code, Status};
use weir_proto::admin::{MAX_REPLY_BYTES, v1};

use super::{gates::Gates, printable_json, questions::connect, with_runtime};
use crate::{
    cli::{self, Cli},
    client::{Channel, Client, ClientError},
    top::{self, Outcome, Screen, Theme},
    view::Overview,
};

/// Capacity for unread key strokes. Beyond it the terminal keeps them.
const EVENTS: usize = 64;
/// Number of sources in a line of JSON.
const SOURCES: u32 = 20;

/// Shows the fleet until the user quits, or prints a line for each tick.
pub(super) fn run(cli: &Cli, arguments: &cli::Top) -> anyhow::Result<ExitCode> {
    with_runtime(async {
        let client = connect(cli).await?;
        if cli.json {
            return lines(client, arguments).await;
        }
        let theme = Theme::of_environment();
        let pause = match arguments.flat_out {
            true => Duration::ZERO,
            false => arguments.interval,
        };
        let mut screen = Screen::new(theme, pause, arguments.limit.clone());
        screen.region.clone_from(&cli.region);
        let mut terminal = ratatui::try_init().context("this is not a terminal; try --json")?;
        let shown = show(&mut terminal, client, screen, arguments.ticks).await;
        ratatui::restore();
        shown
    })
}

/// The state of the fleet, and for a tick that of its gates.
type Reply = (Overview, Option<Gates>);

/// Asks a node, or a gate without a node, whose overview is empty.
async fn overview(
    channel: Channel,
    request: v1::OverviewRequest,
    is_tick: bool,
) -> Result<Reply, Status> {
    let gates = Gates::ask_on(channel.clone(), Gates::with_routes(request.top));
    let reply = match Client::new(channel)
        .max_decoding_message_size(MAX_REPLY_BYTES)
        .overview(request)
        .await
    {
        Err(status) if status.code() == Code::Unimplemented => {
            let gates = Some(gates.await).filter(|gates| !gates.figures().gates.is_empty());
            return Ok((
                v1::OverviewReply::default().into(),
                Some(gates.ok_or(status)?),
            ));
        }
        reply => reply?.into_inner(),
    };
    let gates = match (is_tick, reply.fleet.as_ref().is_some_and(Gates::may_exist)) {
        (false, _) => None,
        (true, false) => Some(Gates::default()),
        (true, true) => Some(gates.await),
    };
    Ok((reply.into(), gates))
}

/// Prints a line for each tick. A tick without an answer ends it, so that scripts notice.
async fn lines(client: Channel, arguments: &cli::Top) -> anyhow::Result<ExitCode> {
    let mut ticks = interval(arguments.interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let request = v1::OverviewRequest {
        limit: arguments.limit.clone().unwrap_or_default(),
        node: String::new(),
        top: SOURCES,
    };
    let mut output = io::stdout();
    let mut left = arguments.ticks;
    while left != Some(0) {
        ticks.tick().await;
        let overview = overview(client.clone(), request.clone(), true).await;
        let (overview, gates) = overview.map_err(ClientError::from)?;
        let gates = gates.unwrap_or_default();
        let is_named = |name: &String| {
            overview
                .limits
                .iter()
                .any(|state| state.limit.name == *name)
                || gates.figures().limits.contains_key(name)
        };
        if let Some(name) = arguments.limit.as_ref().filter(|name| !is_named(name)) {
            anyhow::bail!("there is no limit \"{name}\" in force; `weir limits` lists them all");
        }
        let line = serde_json::to_string(&gates.beside(&overview))
            .context("cannot encode the reply as JSON")?;
        // A closed pipe is a regular end.
        if writeln!(output, "{}", printable_json(&line))
            .and_then(|()| output.flush())
            .is_err()
        {
            break;
        }
        left = left.map(|left| left - 1);
    }
    Ok(ExitCode::SUCCESS)
}

/// A pending request. The flag is true if its answer counts as a tick.
type PendingRequest = (JoinHandle<Result<Reply, Status>>, bool);

async fn show(
    terminal: &mut ratatui::DefaultTerminal,
    client: Channel,
    mut screen: Screen,
    ticks: Option<u64>,
) -> anyhow::Result<ExitCode> {
    let mut events = events();
    // Restores the terminal after a signal as well.
    let mut ended = signal(SignalKind::terminate()).context("signals cannot be waited for")?;
    let mut left = ticks;
    let mut asked: Option<PendingRequest> = None;
    let mut answered = v1::OverviewRequest::default();
    let mut next = Instant::now();
    loop {
        terminal
            .draw(|frame| top::draw(&screen, frame))
            .context("the terminal cannot be drawn on")?;
        if left == Some(0) {
            return Ok(ExitCode::SUCCESS);
        }
        // One request at a time. It is sent at once if the user opens another page.
        if asked.is_none() {
            let due = screen.interval().filter(|_| Instant::now() >= next);
            if due.is_some() || screen.needs_other_request_than(&answered) {
                answered = screen.needed_request();
                let question = overview(client.clone(), answered.clone(), due.is_some());
                asked = Some((tokio::spawn(question), due.is_some()));
            }
            if let Some(pause) = due {
                next = Instant::now() + pause;
            }
        }
        tokio::select! {
            event = events.recv() => match handle(event, &mut screen) {
                Outcome::Quit => return Ok(ExitCode::SUCCESS),
                Outcome::Redraw => terminal.clear().context("the terminal cannot be cleared")?,
                Outcome::Draw | Outcome::Nothing => {}
            },
            (answer, is_tick) = answer(&mut asked) => {
                match answer {
                    Ok((overview, gates)) => {
                        if let Some((figures, error)) = gates.map(Gates::into_parts) {
                            screen.observe_gates(figures, error);
                        }
                        screen.observe(overview, is_tick);
                    }
                    // The usual advice of this error is about changes.
                    Err(status) if status.code() == Code::Unavailable => screen.fail(status.message().to_owned()),
                    Err(status) => screen.fail(ClientError::from(status).to_string()),
                }
                left = left.map(|left| left - u64::from(is_tick));
            }
            _ = ended.recv() => return Ok(ExitCode::SUCCESS),
            () = sleep_until(next), if screen.interval().is_some() && asked.is_none() => {}
        }
    }
}

fn handle(event: Option<Event>, screen: &mut Screen) -> Outcome {
    match event {
        // The terminal was closed.
        None => Outcome::Quit,
        Some(Event::Key(key)) => screen.handle_key(key),
        Some(Event::Resize(..)) => Outcome::Draw,
        Some(_) => Outcome::Nothing,
    }
}

/// Waits for the answer. Never returns without a pending request.
async fn answer(asked: &mut Option<PendingRequest>) -> (Result<Reply, Status>, bool) {
    let Some((question, is_tick)) = asked else {
        return std::future::pending().await;
    };
    let answer = question.await;
    let is_tick = *is_tick;
    *asked = None;
    let answer = answer.unwrap_or_else(|error| Err(Status::internal(error.to_string())));
    (answer, is_tick)
}

/// Returns the terminal's events. The thread that reads them ends with the process.
fn events() -> mpsc::Receiver<Event> {
    let (sender, receiver) = mpsc::channel(EVENTS);
    thread::spawn(move || {
        while let Ok(event) = event::read() {
            if sender.blocking_send(event).is_err() {
                break;
            }
        }
    });
    receiver
}
