//! Whether the server that is about to be promoted is still the one that was chosen.
//!
//! Asked on the connection that carries the order, right before it: a process that is started again has another connection.
//!
//! ```text
//! what INFO shows                                        then
//! loading                                                not now: the next candidate
//! another run id than the chosen process                 the next candidate
//! a stream that does not go on from the chosen one's      the next candidate (a master that came back empty wiped it)
//! no key, where the choice or another server holds some  the next candidate (restarted empty, or a load broken off)
//! priority 0, unless an operator named the server        the next candidate
//! anything else, also what it does not say               promote
//! ```

use sentinel_proto::info::InstanceReport;
use smol_str::SmolStr;

/// What was chosen, as far as known.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Expected {
    /// `run_id` of the process; `None` = was not known.
    pub run_id: Option<SmolStr>,
    /// Its replication id; `None` = was not known, or does not matter.
    pub id: Option<SmolStr>,
    /// It, or another server of the group, holds keys: it must have some.
    pub must_hold_keys: bool,
    /// An operator named it: its priority does not matter.
    pub is_named: bool,
}

/// Why it must not be promoted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unfit {
    /// It is loading its data.
    Loading,
    /// It was started again since the choice.
    OtherProcess,
    /// It copied something else since the choice.
    OtherData,
    /// It is empty, and the group is not.
    Blank,
    /// Its priority was set to 0 since the choice.
    PriorityZero,
    /// It is a master that clients may have written to since it was looked at ([`super::Judged`]).
    Written,
}

impl Unfit {
    /// For the log.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Loading => "it is loading its data",
            Self::OtherProcess => "it was started again since it was chosen",
            Self::OtherData => "it copied other data since it was chosen",
            Self::Blank => "it holds no keys, and the group does",
            Self::PriorityZero => "its priority is 0",
            Self::Written => "it may have been written to since it was looked at",
        }
    }
}

impl Expected {
    /// Judges what the server says now.
    ///
    /// # Errors
    /// Why it must not be promoted.
    pub fn judge(&self, now: &InstanceReport) -> Result<(), Unfit> {
        if now.loading == Some(true) {
            return Err(Unfit::Loading);
        }
        let chosen = self.run_id.as_ref().zip(now.run_id.as_ref());
        if chosen.is_some_and(|(chosen, is)| chosen != is) {
            return Err(Unfit::OtherProcess);
        }
        // A stream that goes on under another id names the one before.
        let stream = self.id.as_ref().zip(now.replid.as_ref());
        if stream.is_some_and(|(id, is)| id != is) && self.id != now.replid2 {
            return Err(Unfit::OtherData);
        }
        if self.must_hold_keys && now.keys == Some(0) {
            return Err(Unfit::Blank);
        }
        if !self.is_named && now.priority() == 0 {
            return Err(Unfit::PriorityZero);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All combinations; the first row of the table that matches counts.
    #[test]
    fn exhaustive_only_what_was_chosen_is_promoted() {
        for bits in 0..2048u32 {
            let bit = |n: u32| bits & (1 << n) != 0;
            let expected = Expected {
                run_id: bit(0).then(|| "a".into()),
                id: bit(8).then(|| "i".into()),
                must_hold_keys: bit(1),
                is_named: bit(2),
            };
            let now = InstanceReport {
                run_id: bit(3).then(|| if bit(4) { "a" } else { "b" }.into()),
                keys: Some(u64::from(bit(5))),
                loading: Some(bit(6)),
                slave_priority: Some(i64::from(bit(7))),
                replid: Some(if bit(9) { "i" } else { "j" }.into()),
                replid2: Some(if bit(10) { "i" } else { "k" }.into()),
                ..InstanceReport::default()
            };
            let verdict = expected.judge(&now);
            let wanted = if bit(6) {
                Err(Unfit::Loading)
            } else if bit(0) && bit(3) && !bit(4) {
                Err(Unfit::OtherProcess)
            } else if bit(8) && !bit(9) && !bit(10) {
                Err(Unfit::OtherData)
            } else if bit(1) && !bit(5) {
                Err(Unfit::Blank)
            } else if !bit(2) && !bit(7) {
                Err(Unfit::PriorityZero)
            } else {
                Ok(())
            };
            assert_eq!(verdict, wanted, "{expected:?} {now:?}");
        }
        let silent = InstanceReport::default();
        let strict = Expected {
            run_id: Some("a".into()),
            id: Some("i".into()),
            must_hold_keys: true,
            is_named: false,
        };
        assert_eq!(strict.judge(&silent), Ok(()), "what is not said refuses nothing");
    }
}
