//! Raises the limit on open files to fit `maxclients`, or lowers `maxclients` to fit it (server.c `adjustOpenFilesLimit`).
//!
//! Redis reserves 32 descriptors. This program reserves more, so that clients cannot take those that failover needs: the
//! connections to other sentinels, two to each Redis server, the admin port and the Raft log's files.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Descriptors withheld from clients regardless of the number of masters.
const RESERVED: u64 = 256;
/// Further descriptors for each configured master: two connections each to it and its replicas.
const RESERVED_PER_MASTER: u64 = 8;
/// The process refuses to start unless the limit is higher (Redis: `CONFIG_MIN_RESERVED_FDS`).
const MIN_OPEN_FILES: u64 = 32;

/// The outcome of `raise_open_files`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OpenFiles {
    /// The limit was high enough.
    Enough,
    /// The limit was raised. Holds the line to log.
    Raised(String),
    /// The limit could not be raised enough. Holds the reduced `maxclients` and the lines to log.
    ClientsReduced(u32, Vec<String>),
    /// The limit is too low to run. Holds the line to log.
    TooFew(String),
}

/// Raises the limit on open files to fit `maxclients` and the given number of masters.
#[must_use]
pub fn raise_open_files(maxclients: u32, masters: usize) -> OpenFiles {
    let limit = getrlimit(Resource::Nofile);
    let current = limit.current.unwrap_or(u64::MAX);
    let reserved = reserved(masters);
    let wanted = u64::from(maxclients).saturating_add(reserved);
    if current >= wanted {
        return OpenFiles::Enough;
    }
    let raise = |to: u64| {
        setrlimit(
            Resource::Nofile,
            Rlimit {
                current: Some(to),
                // Raising the hard limit needs privileges.
                maximum: limit.maximum.map(|maximum| maximum.max(to)),
            },
        )
    };
    let Err(first) = raise(wanted) else {
        return OpenFiles::Raised(format!(
            "Increased maximum number of open files to {wanted} (it was originally set to {current})."
        ));
    };
    let highest = limit.maximum.unwrap_or(wanted).min(wanted);
    let best = if highest > current && raise(highest).is_ok() {
        highest
    } else {
        current
    };
    reduce_clients(maxclients, wanted, best, reserved, &std::io::Error::from(first))
}

fn reserved(masters: usize) -> u64 {
    let masters = u64::try_from(masters).unwrap_or(u64::MAX);
    RESERVED.saturating_add(masters.saturating_mul(RESERVED_PER_MASTER))
}

/// Reduces `maxclients` to fit the limit `best`. Clients get at least half of the descriptors.
fn reduce_clients(
    maxclients: u32,
    wanted: u64,
    best: u64,
    reserved: u64,
    error: &std::io::Error,
) -> OpenFiles {
    if best <= MIN_OPEN_FILES {
        return OpenFiles::TooFew(format!(
            "Your current 'ulimit -n' of {best} is not enough for the server to start. Please increase your open file \
             limit to at least {wanted}. Exiting."
        ));
    }
    let clients = best.saturating_sub(reserved.min(best / 2));
    let clients = u32::try_from(clients).unwrap_or(u32::MAX);
    let error = crate::config::os_text(error);
    OpenFiles::ClientsReduced(
        clients,
        vec![
            format!(
                "You requested maxclients of {maxclients} requiring at least {wanted} max file descriptors."
            ),
            format!("Server can't set maximum open files to {wanted} because of OS error: {error}."),
            format!(
                "Current maximum open files is {best}. maxclients has been reduced to {clients} to compensate for low \
                 ulimit. If you need higher maxclients increase 'ulimit -n'."
            ),
        ],
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_low_limit_leaves_fewer_clients_or_none() {
        let error = std::io::Error::from(rustix::io::Errno::PERM);
        let few = |best| reduce_clients(10_000, 10_264, best, reserved(1), &error);
        let OpenFiles::ClientsReduced(clients, lines) = few(1024) else {
            panic!("{:?}", few(1024));
        };
        assert_eq!(clients, 760);
        assert!(
            lines[1].ends_with("because of OS error: Operation not permitted."),
            "{lines:?}"
        );
        assert!(matches!(few(200), OpenFiles::ClientsReduced(100, _)));
        assert!(matches!(few(20), OpenFiles::TooFew(_)));
        // The limit of a test process is above this.
        assert_eq!(raise_open_files(1, 0), OpenFiles::Enough);
    }
}
