//! Implements `set-proc-title`, so that `ps` shows a Redis-style title such as `redis-sentinel *:26379 [sentinel]`.
//!
//! Redis overwrites its arguments in memory, which needs unsafe code. This program instead calls `exec` on itself with the
//! title as `argv[0]`, before it starts any thread or opens any file. The arguments therefore still follow the title.
//! If configuration came from standard input (`-`), which cannot be read twice, the title is left unchanged.
//!
//! References: server.c `expandProcTitleTemplate`, `redisSetProcTitle`.

use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use crate::config::Config;

/// The environment variable that marks the title as set. It is removed from the environment of scripts.
pub(crate) const TITLE_SET_ENV: &str = "SENTINEL_HAS_TITLE";

/// Re-executes the program under its title. Returns only if no title needs to be set, or setting it fails.
pub fn reexec_with_title(config: &Config) {
    let Ok(program) = program() else {
        return;
    };
    let mut command = Command::new(program);
    command.args(std::env::args_os().skip(1));
    if set_title(config, &mut command) {
        // `exec` returns only on failure, and the process then keeps its name.
        let error = command.exec();
        eprintln!("cannot set the process title: {error}");
    }
}

/// The path that this process was started with. The kernel names a process after it, and `pgrep` and monitors look for that name.
pub(crate) fn program() -> std::io::Result<std::path::PathBuf> {
    let resolved = std::env::current_exe()?;
    let started = std::path::Path::new(std::ffi::OsStr::from_bytes(
        rustix::param::linux_execfn().to_bytes(),
    ));
    if started.canonicalize().is_ok_and(|path| path == resolved) {
        return std::path::absolute(started);
    }
    Ok(resolved)
}

/// Whether the program was started the way Redis Sentinel is. Its first argument may be a title by now.
#[must_use]
pub fn is_drop_in() -> bool {
    let is_sentinel = |path: &std::path::Path| {
        path.file_name()
            .is_some_and(|name| name == "redis-sentinel" || name == "valkey-sentinel")
    };
    let first = std::env::args().next().unwrap_or_default();
    program().is_ok_and(|path| is_sentinel(&path))
        || first
            .split(' ')
            .next()
            .is_some_and(|word| is_sentinel(word.as_ref()))
        || std::env::args().any(|argument| argument == "--sentinel")
}

/// Sets the title as the `argv[0]` of `command`. Returns false if it is disabled, invalid or already set.
pub(crate) fn set_title(config: &Config, command: &mut Command) -> bool {
    if !config.proc_title.set || std::env::var_os(TITLE_SET_ENV).is_some() {
        return false;
    }
    let own = std::env::args().next().unwrap_or_default();
    let title = rendered(config, &own);
    if title.is_empty() || title.contains('\0') {
        return false;
    }
    command.arg0(title).env(TITLE_SET_ENV, "1");
    true
}

/// Expands `proc-title-template`. `own` is the name under which the program was started.
fn rendered(config: &Config, own: &str) -> String {
    let first = config.bind.first().map_or("*", |address| address.host.as_str());
    let socket = config.unixsocket.as_ref().map(|path| path.display().to_string());
    let socket = socket.unwrap_or_default();
    let listen = match (config.port, config.tls.port) {
        (0, 0) => socket.clone(),
        (0, port) | (port, _) => format!("{first}:{port}"),
    };
    let replaced = [
        ("{title}", own.to_owned()),
        ("{listen-addr}", listen),
        ("{server-mode}", "[sentinel]".to_owned()),
        ("{port}", config.port.to_string()),
        ("{tls-port}", config.tls.port.to_string()),
        ("{unixsocket}", socket),
        ("{config-file}", config.path.display().to_string()),
    ];
    let template = config.proc_title.template.clone();
    let text = replaced
        .iter()
        .fold(template, |text, (name, value)| text.replace(name, value));
    text.trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_template_is_filled_in() {
        let mut config = Config::new();
        assert_eq!(
            rendered(&config, "redis-sentinel"),
            "redis-sentinel *:26379 [sentinel]"
        );
        config.proc_title.template = "x {port}{unixsocket} {config-file} ".to_owned();
        config.path = "/etc/s.conf".into();
        assert_eq!(rendered(&config, "redis-sentinel"), "x 26379 /etc/s.conf");
        (config.port, config.tls.port) = (0, 26380);
        config.proc_title.template = "{title} {listen-addr}".to_owned();
        assert_eq!(rendered(&config, "s"), "s *:26380");
    }
}
