//! Holds the state, layout and key bindings of `sentinelctl top`. The caller does the IO and passes in responses and keys.

use ratatui::Frame;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::layout::{Constraint, Layout};
use ratatui::style::{Color, Modifier, Style, Stylize as _};
use ratatui::text::Line;
use ratatui::widgets::{Block, Paragraph, Row, Table, TableState, Wrap};

use crate::admin::model::{Event, Members};
use crate::admin::why::Why;
use sentinel_core::operators::Severity;

use super::super::events::time_of_day;

/// The responses of one poll.
#[derive(Debug, Clone)]
pub(super) struct Snapshot {
    pub(super) admin: String,
    pub(super) masters: Vec<Why>,
    pub(super) members: Members,
    pub(super) events: Vec<Event>,
}

/// A command that a key sends to the sentinel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    Failover,
    Pause,
    Resume,
}

/// What the caller should do after a key press.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Next {
    Quit,
    Refresh,
    /// Send the command for the master with this name.
    Send(Action, String),
}

#[derive(Debug, Default)]
pub(super) struct Screen {
    snapshot: Option<Snapshot>,
    /// The selected master, by name, so that the cursor follows it when the rows are reordered.
    selected: Option<String>,
    /// The command that awaits confirmation with `y`, and its master's name.
    unconfirmed: Option<(Action, String)>,
    /// The result of the last command, for the status line.
    message: Option<String>,
    /// The error of the last poll. While it is set, the data on screen is stale.
    poll_error: Option<String>,
}

const KEYS: &str = "up/down: select   f: switch over   p: pause   r: resume   q: quit";

impl Screen {
    /// Records a poll. After a failure, the previous data stays on screen with the error.
    pub(super) fn update(&mut self, snapshot: Result<Snapshot, String>) {
        match snapshot {
            Ok(mut snapshot) => {
                snapshot
                    .masters
                    .sort_by_key(|why| (why.verdict.rank(), why.can_fail_over));
                let is_there = |name: &String| snapshot.masters.iter().any(|why| why.master == *name);
                if !self.selected.as_ref().is_some_and(is_there) {
                    self.selected = snapshot.masters.first().map(|why| why.master.clone());
                }
                (self.snapshot, self.poll_error) = (Some(snapshot), None);
            }
            Err(text) => self.poll_error = Some(text),
        }
    }

    /// Records the result of a command.
    pub(super) fn show_result(&mut self, result: Result<String, String>) {
        self.message = Some(result.unwrap_or_else(|error| error));
    }

    fn masters(&self) -> &[Why] {
        self.snapshot.as_ref().map_or(&[], |snapshot| &snapshot.masters)
    }

    fn selected_row(&self) -> Option<usize> {
        let chosen = self.selected.as_ref()?;
        self.masters().iter().position(|why| why.master == *chosen)
    }

    fn select(&mut self, row: usize) {
        let last = self.masters().len().saturating_sub(1);
        let master = self.masters().get(row.min(last));
        self.selected = master.map(|why| why.master.clone());
    }

    pub(super) fn press(&mut self, key: KeyEvent) -> Next {
        let waiting = self.unconfirmed.take();
        self.message = None;
        let interrupted = key.modifiers.contains(KeyModifiers::CONTROL) && key.code == KeyCode::Char('c');
        let row = self.selected_row().unwrap_or(0);
        match (key.code, waiting) {
            _ if interrupted => return Next::Quit,
            (KeyCode::Char('y'), Some((action, master))) => return Next::Send(action, master),
            (_, Some(_)) => self.message = Some("Nothing was done.".to_owned()),
            (KeyCode::Char('q') | KeyCode::Esc, _) => return Next::Quit,
            (KeyCode::Up | KeyCode::Char('k'), _) => self.select(row.saturating_sub(1)),
            (KeyCode::Down | KeyCode::Char('j'), _) => self.select(row.saturating_add(1)),
            (KeyCode::Char('f'), _) => self.prompt(Action::Failover),
            (KeyCode::Char('p'), _) => self.prompt(Action::Pause),
            (KeyCode::Char('r'), _) => self.prompt(Action::Resume),
            _ => {}
        }
        Next::Refresh
    }

    fn prompt(&mut self, action: Action) {
        self.unconfirmed = self.selected.clone().map(|master| (action, master));
    }

    /// The status line: a confirmation prompt, a polling error, a command's result or the key help, in that priority.
    fn status_line(&self) -> String {
        if let Some((action, master)) = &self.unconfirmed {
            let why = self.masters().iter().find(|why| why.master == *master);
            let successor = why.and_then(|why| why.forecast.target.clone());
            return match action {
                Action::Failover => format!(
                    "Replace the master of {master} with {}? y: yes, any other key: no",
                    successor.unwrap_or_else(|| "the best replica".to_owned())
                ),
                Action::Pause => format!("Pause failover for {master}? y: yes, any other key: no"),
                Action::Resume => format!("Resume failover for {master}? y: yes, any other key: no"),
            };
        }
        let message = self.poll_error.as_ref().or(self.message.as_ref());
        message.cloned().unwrap_or_else(|| KEYS.to_owned())
    }

    pub(super) fn draw(&self, frame: &mut Frame<'_>) {
        let Some(snapshot) = &self.snapshot else { return };
        let last = self.status_line();
        // A refusal ends with its remedy, so it is shown whole.
        let fits = last.chars().count() <= usize::from(frame.area().width);
        let [head, masters, details, events, foot] = Layout::vertical([
            Constraint::Length(1),
            Constraint::Fill(2),
            Constraint::Length(5),
            Constraint::Fill(1),
            Constraint::Length(if fits { 1 } else { 3 }),
        ])
        .areas(frame.area());
        frame.render_widget(head_line(snapshot), head);
        let mut state = TableState::new().with_selected(self.selected_row());
        frame.render_stateful_widget(table(&snapshot.masters), masters, &mut state);
        let chosen = self.selected_row().and_then(|row| snapshot.masters.get(row));
        let text = chosen.map_or_else(String::new, explanation);
        let block = |title| Block::bordered().title(title);
        let paragraph = Paragraph::new(text).wrap(Wrap { trim: true });
        frame.render_widget(paragraph.block(block("Why")), details);
        let visible_rows = usize::from(events.height.saturating_sub(2));
        let latest = snapshot.events.iter().rev().take(visible_rows);
        let lines: Vec<Line<'_>> = latest.map(event_line).collect();
        frame.render_widget(Paragraph::new(lines).block(block("Events, newest first")), events);
        let style = Style::new().add_modifier(Modifier::REVERSED);
        frame.render_widget(Paragraph::new(last).wrap(Wrap { trim: true }).style(style), foot);
    }
}

fn head_line(snapshot: &Snapshot) -> Line<'_> {
    let voters = snapshot.members.members.iter();
    let healthy = voters.clone().filter(|member| member.healthy).count();
    let text = format!(
        "{}: masters: {}; {healthy} of {} sentinels are up, {} more may fail",
        snapshot.admin,
        snapshot.masters.len(),
        voters.count(),
        snapshot.members.failures_tolerated,
    );
    Line::styled(text, Style::new().add_modifier(Modifier::BOLD))
}

fn color(why: &Why) -> Color {
    match why.verdict.severity.as_str() {
        severity if severity == Severity::Ok.name() => Color::Green,
        severity if severity == Severity::Critical.name() => Color::Red,
        _ => Color::Yellow,
    }
}

fn table(masters: &[Why]) -> Table<'_> {
    let rows = masters.iter().map(|why| {
        let next = match (&why.obstacle, &why.forecast.target) {
            (Some(obstacle), _) => format!("blocked: {}", obstacle.reason),
            (None, Some(target)) => target.clone(),
            (None, None) => "another sentinel chooses".to_owned(),
        };
        let cells = [
            why.master.clone(),
            why.verdict.label.clone(),
            why.address.clone(),
            next,
        ];
        Row::new(cells).style(Style::new().fg(color(why)))
    });
    let widths = [
        Constraint::Fill(2),
        Constraint::Length(19),
        Constraint::Fill(2),
        Constraint::Fill(3),
    ];
    Table::new(rows, widths)
        .header(Row::new(["MASTER", "STATE", "ADDRESS", "IF IT DIED"]).bold())
        .row_highlight_style(Style::new().add_modifier(Modifier::REVERSED))
        .highlight_symbol("> ")
}

fn explanation(why: &Why) -> String {
    let remedy = why
        .obstacle
        .as_ref()
        .map(|obstacle| format!(" What to do: {}", obstacle.remedy));
    let remarks = why
        .remarks
        .iter()
        .map(|r| format!(" {}. What to do: {}", r.text, r.remedy));
    why.summary.clone() + &remedy.into_iter().chain(remarks).collect::<String>()
}

fn event_line(event: &Event) -> Line<'_> {
    Line::raw(format!(
        "{} {} {}",
        time_of_day(event.at),
        event.name,
        event.payload
    ))
}

#[cfg(test)]
#[path = "screen_tests.rs"]
mod tests;
