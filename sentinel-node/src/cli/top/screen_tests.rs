use ratatui::Terminal;
use ratatui::backend::TestBackend;
use serde_json::json;

use super::*;

fn why(master: &str, state: &str, obstacle: Option<&str>) -> Why {
    let obstacle = obstacle.map(|reason| json!({"reason": reason, "text": "it has no replica", "remedy": "add one", "until_ms": null}));
    serde_json::from_value(json!({
        "master": master, "address": "10.0.0.1:6379", "state": state, "summary": format!("{master} is {state}."),
        "can_fail_over": obstacle.is_none(), "obstacle": obstacle,
        "forecast": {"target": "10.0.0.2:6379", "loss_bytes": 0, "notice_ms": 1000, "refused": []},
        "agreeing": 0, "odown_quorum": 2, "opinions": [], "remarks": [], "safeguards": [],
    }))
    .unwrap()
}

fn snapshot(masters: Vec<Why>) -> Snapshot {
    let members = json!({"gid": "1", "names": [], "failures_tolerated": 1, "reason": null, "members": []});
    let event = json!({"index": 1, "at": 0, "name": "+sdown", "payload": "master a", "level": "warning"});
    Snapshot {
        admin: "127.0.0.1:27379".to_owned(),
        masters,
        members: serde_json::from_value(members).unwrap(),
        events: vec![serde_json::from_value(event).unwrap()],
    }
}

fn rendered(screen: &Screen) -> String {
    let mut terminal = Terminal::new(TestBackend::new(100, 20)).unwrap();
    terminal.draw(|frame| screen.draw(frame)).unwrap();
    let lines = terminal.backend().buffer().content.chunks(100);
    let line = |cells: &[ratatui::buffer::Cell]| cells.iter().map(|cell| cell.symbol()).collect::<String>();
    lines.map(|cells| line(cells) + "\n").collect()
}

fn press(screen: &mut Screen, key: char) -> Next {
    screen.press(KeyEvent::new(KeyCode::Char(key), KeyModifiers::NONE))
}

#[test]
fn blocked_masters_sort_first_and_the_cursor_follows_its_master() {
    let mut screen = Screen::default();
    screen.update(Ok(snapshot(vec![
        why("calm", "healthy", None),
        why("ill", "healthy", Some("no-replica")),
    ])));
    let text = rendered(&screen);
    assert!(text.find("ill ") < text.find("calm "), "{text}");
    for part in [
        "blocked: no-replica",
        "What to do: add one",
        "+sdown master a",
        "q: quit",
        "1 more may fail",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert_eq!(press(&mut screen, 'j'), Next::Refresh);
    assert!(rendered(&screen).contains("> calm"));
    screen.update(Ok(snapshot(vec![
        why("calm", "down", Some("backoff")),
        why("ill", "healthy", None),
    ])));
    assert!(rendered(&screen).contains("> calm"));
}

#[test]
fn commands_need_confirmation() {
    let mut screen = Screen::default();
    screen.update(Ok(snapshot(vec![why("m", "healthy", None)])));
    assert_eq!(press(&mut screen, 'f'), Next::Refresh);
    assert!(rendered(&screen).contains("Replace the master of m with 10.0.0.2:6379?"));
    assert_eq!(press(&mut screen, 'q'), Next::Refresh, "no, and not the end");
    assert!(rendered(&screen).contains("Nothing was done."));
    press(&mut screen, 'p');
    assert_eq!(press(&mut screen, 'y'), Next::Send(Action::Pause, "m".to_owned()));
    assert_eq!(press(&mut screen, 'y'), Next::Refresh, "once");
    assert_eq!(press(&mut screen, 'q'), Next::Quit);
}

#[test]
fn failed_poll_keeps_the_previous_data() {
    let mut screen = Screen::default();
    screen.update(Ok(snapshot(vec![why("m", "healthy", None)])));
    screen.update(Err("cannot ask the sentinel".to_owned()));
    let text = rendered(&screen);
    assert!(
        text.contains("cannot ask the sentinel") && text.contains("> m"),
        "{text}"
    );
}

#[test]
fn a_refusal_longer_than_the_line_keeps_its_remedy() {
    let mut screen = Screen::default();
    screen.update(Ok(snapshot(vec![why("m", "healthy", None)])));
    screen.update(Err(format!("{} set a token", "refused ".repeat(15))));
    let text = rendered(&screen);
    assert!(text.contains("set a token"), "{text}");
}

#[test]
fn the_row_shows_the_verdict() {
    let mut master = why("m", "healthy", None);
    master.verdict.label = "replica down".to_owned();
    let mut screen = Screen::default();
    screen.update(Ok(snapshot(vec![master])));
    assert!(rendered(&screen).contains("replica down"));
}
