//! The order that makes X the master in M's place.

/// What the judgement rests on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[allow(clippy::struct_excessive_bools)] // The columns of a table.
pub struct PromoteCase {
    /// X has shown what it holds, and is not loading.
    pub is_read: bool,
    /// An operator named X.
    pub is_named: bool,
    /// X holds data of others.
    pub is_foreign: bool,
    /// X has priority 0.
    pub is_excluded: bool,
    /// No server of the group ever showed a replication id, or `data-grace` is 0.
    pub is_classic: bool,
    /// X has nothing, or nothing of the group's.
    pub is_blank: bool,
    /// Another server of the group that may be promoted holds keys, and can be reached.
    pub others_hold_keys: bool,
    /// A member of the in-sync set that cannot be read would come back with keys.
    pub missing_persists: bool,
    /// X has seen the last of M, or as much as anybody.
    pub is_witness: bool,
    /// X has the last known position of every member of the in-sync set that cannot be read.
    pub contains_missing: bool,
    /// X was started since the log last knew it, and has received from nobody since: it has what was on its disk.
    pub is_from_disk: bool,
    /// `data-grace` has passed.
    pub is_over: bool,
    /// A refused server with priority 0 holds more than a second of writes beyond X.
    pub excluded_holds_more: bool,
}

/// What is done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Promotion {
    /// X may be promoted.
    Do {
        /// Data that may come back was not waited for: it is recorded, and nobody is made a replica of X for it.
        is_taken: bool,
    },
    /// Not yet: data that is missing may come back.
    Hold,
    /// Nothing is known yet: look again.
    Wait,
    /// Not X.
    Refuse,
    /// Only if an operator says so.
    Ask,
}

/// Which row of the table matched.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PromoteRow {
    /// Nothing fresh is known.
    Unread,
    /// Named, but it would lose what others hold.
    NamedBlank,
    /// Named by an operator.
    Named,
    /// Data of others, or priority 0.
    Excluded,
    /// As Sentinel does it.
    Classic,
    /// Others hold keys.
    Blank,
    /// Nobody reachable holds keys, but somebody who is away may.
    BlankAwaiting,
    /// Nobody holds keys, and nobody is waited for.
    BlankLeft,
    /// It saw the master's last writes.
    Witness,
    /// It has what is missing.
    ContainsMissing,
    /// A server that is away may hold more.
    Awaiting,
    /// ... and is not waited for any longer.
    Over,
}

/// The table. Total.
#[must_use]
pub fn promote(case: PromoteCase) -> (Promotion, PromoteRow) {
    use PromoteRow as Row;
    let done = Promotion::Do {
        is_taken: case.excluded_holds_more,
    };
    let taken = Promotion::Do { is_taken: true };
    match case {
        c if !c.is_read => (Promotion::Wait, Row::Unread),
        c if c.is_named && c.is_blank && c.others_hold_keys => (Promotion::Ask, Row::NamedBlank),
        c if c.is_named => (Promotion::Do { is_taken: false }, Row::Named),
        c if c.is_foreign || c.is_excluded => (Promotion::Refuse, Row::Excluded),
        c if c.is_classic => (Promotion::Do { is_taken: false }, Row::Classic),
        c if c.is_blank && c.others_hold_keys => (Promotion::Refuse, Row::Blank),
        c if c.is_blank && c.missing_persists && !c.is_over => (Promotion::Hold, Row::BlankAwaiting),
        // The log may not know yet that the others had keys.
        c if c.is_blank => (taken, Row::BlankLeft),
        c if c.is_witness => (done, Row::Witness),
        // What was last seen of the others need not have been their end.
        c if c.contains_missing && c.is_from_disk => (taken, Row::ContainsMissing),
        c if c.contains_missing => (done, Row::ContainsMissing),
        c if !c.is_over => (Promotion::Hold, Row::Awaiting),
        _ => (taken, Row::Over),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn every_case() -> impl Iterator<Item = PromoteCase> {
        (0..1u16 << 13).map(|bits| {
            let has = |bit: u16| bits & (1 << bit) != 0;
            PromoteCase {
                is_read: has(0),
                is_named: has(1),
                is_foreign: has(2),
                is_excluded: has(3),
                is_classic: has(4),
                is_blank: has(5),
                others_hold_keys: has(6),
                missing_persists: has(7),
                is_witness: has(8),
                contains_missing: has(9),
                is_over: has(10),
                excluded_holds_more: has(11),
                is_from_disk: has(12),
            }
        })
    }

    fn may_promote(promotion: Promotion) -> bool {
        matches!(promotion, Promotion::Do { .. })
    }

    #[test]
    fn what_no_row_may_do() {
        for case in every_case() {
            let (promotion, row) = promote(case);
            let told = format!("{case:?}: {promotion:?} by {row:?}");
            if !case.is_read {
                assert_eq!(promotion, Promotion::Wait, "{told}");
                continue;
            }
            if case.is_blank && case.others_hold_keys && !case.is_classic {
                assert!(!may_promote(promotion), "a group with data became empty: {told}");
            }
            if !case.is_named && (case.is_foreign || case.is_excluded) {
                assert!(!may_promote(promotion), "{told}");
            }
            if case.is_over && promotion == Promotion::Hold {
                panic!("masterless although data-grace is over: {told}");
            }
            if case.is_named && !case.is_blank {
                assert!(may_promote(promotion), "an operator named it: {told}");
            }
            if promotion == Promotion::Hold {
                assert!(!case.is_classic && !case.is_witness || case.is_blank, "{told}");
            }
        }
    }

    #[test]
    fn an_ordinary_crash_is_never_held() {
        for case in every_case().filter(|c| c.is_read && !c.is_named && !c.is_foreign && !c.is_excluded) {
            if !case.is_blank && (case.is_witness || case.contains_missing) {
                assert!(may_promote(promote(case).0), "{case:?}");
            }
        }
    }

    #[test]
    fn what_was_not_waited_for_is_recorded() {
        for case in every_case() {
            let (promotion, row) = promote(case);
            let unawaited = match row {
                PromoteRow::Over | PromoteRow::BlankLeft => true,
                PromoteRow::Witness => case.excluded_holds_more,
                PromoteRow::ContainsMissing => case.excluded_holds_more || case.is_from_disk,
                _ => false,
            };
            assert_eq!(
                promotion == Promotion::Do { is_taken: true },
                unawaited,
                "{case:?}"
            );
        }
    }

    #[test]
    fn every_row_decides_something() {
        let rows: BTreeSet<PromoteRow> = every_case().map(|case| promote(case).1).collect();
        assert_eq!(rows.len(), 12, "{rows:?}");
    }
}
