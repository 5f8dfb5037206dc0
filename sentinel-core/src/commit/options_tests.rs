use sentinel_proto::command::SET_OPTIONS;

use super::*;

/// A value that is not the default.
fn non_default(kind: ValueKind) -> OptionChange {
    match kind {
        ValueKind::Ms(_, change) => change(77),
        ValueKind::SyncAsync(change) => change(true),
        ValueKind::AutoYesNo(change) => change(Fence::No),
        ValueKind::Count(change) => change(7),
        ValueKind::YesNo(change) => {
            let yes = change(true);
            let is_default = yes.row().unwrap().value_in(&GroupOptions::with_quorum(1)) == yes;
            change(!is_default)
        }
        ValueKind::Text(change) | ValueKind::Secret(change) | ValueKind::Script(change) => {
            change(Some("x".to_owned()))
        }
    }
}

#[test]
fn each_row_reads_and_writes_only_its_own_option() {
    for row in &OPTIONS {
        let mut options = GroupOptions::with_quorum(1);
        let change = non_default(row.kind);
        change.apply_to(&mut options);
        assert_eq!(row.value_in(&options), change, "{}", row.name);
        assert_eq!(change.row().map(|row| row.name), Some(row.name));
        let others = OPTIONS.iter().filter(|other| other.name != row.name);
        let usual = GroupOptions::with_quorum(1);
        assert!(
            others
                .clone()
                .all(|other| other.value_in(&options) == other.value_in(&usual)),
            "{}",
            row.name
        );
    }
}

#[test]
fn sentinel_set_accepts_exactly_the_options_in_the_table() {
    let named = OPTIONS
        .iter()
        .flat_map(|row| row.alias.into_iter().chain([row.name]));
    let mut known: Vec<&str> = named.chain(["rename-command"]).collect();
    let mut asked = SET_OPTIONS.to_vec();
    known.sort_unstable();
    asked.sort_unstable();
    assert_eq!(known, asked);
}

#[test]
fn events_show_no_password() {
    let shown = |change: OptionChange| change.event_text();
    assert_eq!(shown(C::AuthPass(Some("secret".to_owned()))), "auth-pass ******");
    assert_eq!(shown(C::AuthUser(None)), "auth-user ");
    assert_eq!(shown(C::DataPark(true)), "data-park yes");
    let renamed = C::RenameCommand("INFO".to_owned(), "x".to_owned());
    assert_eq!(shown(renamed), "rename-command INFO ******");
}
