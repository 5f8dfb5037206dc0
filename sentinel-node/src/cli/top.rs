//! `sentinelctl top` is an interactive view of masters and events, with keys to fail over, pause and resume a master.
//!
//! This module does the IO: it polls the sentinel every second, reads keys, and sends the commands that the operator
//! confirms with `y`. The view's state and layout are in `top/screen.rs`.

mod screen;

use std::process::ExitCode;
use std::time::Duration;

use ratatui::crossterm::event::{self, Event as Input, KeyEventKind};

use crate::admin::model::{Event, Health, Members};
use crate::admin::why::Why;

use self::screen::{Action, Next, Screen, Snapshot};
use super::failover::path_of;
use super::http::Client;
use super::output::failed;

/// The refresh interval.
const PERIOD: Duration = Duration::from_secs(1);
/// The most events to show.
const EVENTS: usize = 50;

/// Runs until `q` is pressed. Exits with 1 if there is no terminal or the first request fails.
pub(super) fn top(client: &Client) -> ExitCode {
    if client.json {
        return failed("top is interactive: for JSON, run 'sentinelctl why --json'");
    }
    let mut screen = Screen::default();
    match fetch_snapshot(client) {
        Ok(snapshot) => screen.update(Ok(snapshot)),
        Err(text) => return failed(&text),
    }
    let mut terminal = match ratatui::try_init() {
        Ok(terminal) => terminal,
        Err(error) => {
            return failed(&format!(
                "top needs a terminal: {error}. Use 'status --watch' instead"
            ));
        }
    };
    let ended = loop {
        if let Err(error) = terminal.draw(|frame| screen.draw(frame)) {
            break Err(error);
        }
        match next_key() {
            Ok(None) => screen.update(fetch_snapshot(client)),
            Ok(Some(key)) => match screen.press(key) {
                Next::Quit => break Ok(()),
                Next::Refresh => {}
                Next::Send(action, master) => {
                    screen.show_result(send_action(client, action, &master));
                    screen.update(fetch_snapshot(client));
                }
            },
            Err(error) => break Err(error),
        }
    };
    ratatui::restore();
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => failed(&format!("terminal error: {error}")),
    }
}

/// Waits for a key press. Returns `None` after `PERIOD`, or on another terminal event such as a resize.
fn next_key() -> std::io::Result<Option<event::KeyEvent>> {
    while event::poll(PERIOD)? {
        if let Input::Key(key) = event::read()? {
            if key.kind == KeyEventKind::Press {
                return Ok(Some(key));
            }
        } else {
            break;
        }
    }
    Ok(None)
}

fn fetch_snapshot(client: &Client) -> Result<Snapshot, String> {
    Ok(Snapshot {
        admin: client.admin.join(","),
        masters: client.get::<Vec<Why>>("/v1/why")?,
        members: client.get::<Members>("/v1/members")?,
        events: client.get::<Vec<Event>>(&format!("/v1/events?limit={EVENTS}"))?,
    })
}

fn send_action(client: &Client, action: Action, master: &str) -> Result<String, String> {
    let path = path_of(master);
    let (endpoint, done) = match action {
        Action::Failover => ("failover", "is being replaced"),
        Action::Pause => ("pause", "is paused"),
        Action::Resume => ("resume", "is resumed"),
    };
    client
        .post::<Health>(&format!("{path}/{endpoint}"))
        .map(|_| format!("{master} {done}."))
}
