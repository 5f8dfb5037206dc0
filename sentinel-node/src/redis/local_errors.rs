//! Recognizes connection errors that this host caused, which are no evidence that the server is down.

use std::io;

use rustix::io::Errno;

/// Returns the remedy for a local error, or `None` if the error may be the server's.
pub(super) fn remedy(error: &io::Error) -> Option<&'static str> {
    use io::ErrorKind as Kind;
    let by_number = Errno::from_io_error(error).and_then(|errno| match errno {
        Errno::MFILE => Some("raise the limit of open files of this process (LimitNOFILE, ulimit -n)"),
        Errno::NFILE => Some("raise the limit of open files of this host (fs.file-max)"),
        Errno::NOBUFS | Errno::NOMEM => Some("this host has no memory left for sockets"),
        Errno::PERM | Errno::ACCESS => Some("a rule of this host (firewall, SELinux, sandbox) forbids it"),
        Errno::ADDRNOTAVAIL | Errno::ADDRINUSE | Errno::AGAIN => Some(
            "this host has no free port to connect from (net.ipv4.ip_local_port_range), or bind-source-addr is not its address",
        ),
        Errno::AFNOSUPPORT => Some("this host does not support that address family"),
        _ => None,
    });
    // An error that this crate has wrapped keeps its kind but loses its errno.
    by_number.or_else(|| match error.kind() {
        Kind::AddrNotAvailable | Kind::AddrInUse => Some("bind-source-addr must be an address of this host"),
        Kind::PermissionDenied => Some("a rule of this host (firewall, SELinux, sandbox) forbids it"),
        Kind::OutOfMemory => Some("this host has no memory left for sockets"),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_errors_are_distinguished_from_remote_ones() {
        for errno in [
            Errno::MFILE,
            Errno::NFILE,
            Errno::NOBUFS,
            Errno::NOMEM,
            Errno::PERM,
            Errno::ACCESS,
            Errno::ADDRNOTAVAIL,
            Errno::ADDRINUSE,
        ] {
            let error = io::Error::from_raw_os_error(errno.raw_os_error());
            assert!(remedy(&error).is_some(), "{error}");
        }
        for errno in [
            Errno::CONNREFUSED,
            Errno::CONNRESET,
            Errno::HOSTUNREACH,
            Errno::NETUNREACH,
            Errno::TIMEDOUT,
            Errno::HOSTDOWN,
        ] {
            let error = io::Error::from_raw_os_error(errno.raw_os_error());
            assert_eq!(remedy(&error), None, "{error}");
        }
        let named = io::Error::new(io::ErrorKind::AddrNotAvailable, "cannot use bind-source-addr ::7");
        assert!(remedy(&named).is_some());
    }
}
