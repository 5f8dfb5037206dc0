//! Implements `set-proc-title`, so that `ps` shows a Redis-style title such as `redis-sentinel *:26379 [sentinel]`.
//!
//! Redis overwrites its arguments in memory, which needs unsafe code. This program instead calls `exec` on itself with the
//! title as `argv[0]`, before it starts any thread or opens any file. The arguments therefore still follow the title,
//! unless one holds a secret. They are then passed on standard input, as are the lines that came from there.
//!
//! References: server.c `expandProcTitleTemplate`, `redisSetProcTitle`.

use std::fs::File;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

use rustix::fs::{MemfdFlags, memfd_create};

use crate::config::Config;

/// The environment variable that marks the title as set. It is removed from the environment of scripts.
pub(crate) const TITLE_SET_ENV: &str = "SENTINEL_HAS_TITLE";

/// Re-executes the program under its title, and without secret arguments. Returns only if there is no need, or if that fails.
pub fn reexec_with_title(config: &Config, arguments: Arguments<'_>) {
    let has_title = std::env::var_os(TITLE_SET_ENV).is_some();
    if has_title || !config.proc_title.set && !arguments.has_secrets() {
        return;
    }
    // `exec` returns only on failure, and the process then keeps its name.
    let error = own_command(config, arguments, Stdio::inherit())
        .map_or_else(|error| error, |mut command| command.exec());
    eprintln!("cannot set the process title: {error}");
}

/// What the command line gives a sentinel.
#[derive(Clone, Copy)]
pub struct Arguments<'a> {
    /// The configuration file.
    pub file: &'a str,
    /// The options, as configuration lines.
    pub options: &'a str,
    /// Whether lines were read from standard input.
    pub has_input: bool,
}

impl Arguments<'_> {
    fn has_secrets(self) -> bool {
        !crate::config::secret_lines(self.options).is_empty()
    }
}

/// The command that runs this sentinel again, with the same configuration. `input` is used unless lines must be passed.
pub(super) fn own_command(
    config: &Config,
    arguments: Arguments<'_>,
    input: Stdio,
) -> std::io::Result<Command> {
    let mut command = Command::new(program()?);
    let own = std::env::args().next().unwrap_or_default();
    let title = Some(rendered(config, &own))
        .filter(|title| config.proc_title.set && !title.is_empty() && !title.contains('\0'));
    command.arg0(title.unwrap_or(own)).env(TITLE_SET_ENV, "1");
    if !arguments.has_input && !arguments.has_secrets() {
        command.args(std::env::args_os().skip(1)).stdin(input);
        return Ok(command);
    }
    let input = File::from(memfd_create("arguments", MemfdFlags::CLOEXEC)?);
    input.write_all_at(config.extra.as_bytes(), 0)?;
    let mode = std::env::args().find(|argument| argument == "--sentinel");
    command.arg(arguments.file).args(mode).arg("-").stdin(input);
    Ok(command)
}

/// The path that this process was started with. The kernel names a process after it, and `pgrep` and monitors look for that name.
fn program() -> std::io::Result<std::path::PathBuf> {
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
