//! Loads the configuration from disk: reads the file and its includes, and resolves paths against `dir`.

use std::path::{Path, PathBuf};

use sentinel_proto::conf::tokenize;

use super::journal;
use super::mistakes;
use super::parse::{joined, parse_file};
use super::text::{MAX_FILE_BYTES, decode, read_limited, read_password};
use crate::config::values::learned::UNRESOLVED;
use crate::config::values::lines::{ConfigError, Includes};
use crate::config::values::secret::redacted;
use crate::config::values::tls::TlsConfig;
use crate::config::values::types::{Config, Included};

/// The Redis version whose interface this program reproduces. Error reports and `INFO` show it, because clients compare it.
pub const REDIS_VERSION: &str = "7.0.15";

/// Reads includes from disk, relative to the most recent `dir` line.
#[derive(Default)]
pub(in crate::config) struct FileIncludes {
    dir: PathBuf,
    /// Bytes included so far. A file counts as at least 1 KiB, which also bounds the number of files.
    bytes: usize,
    /// What has been read. These files are not read again.
    included: Included,
}

impl FileIncludes {
    /// Gives the files as they were when `config` was loaded. With `rereads`, that applies only to password files.
    pub(in crate::config) fn of(config: &Config, rereads: bool) -> Self {
        let mut included = config.included.clone();
        if rereads {
            included.texts.clear();
        }
        Self {
            included,
            ..Self::default()
        }
    }
}

/// Checks with `access(2)`, as Redis Sentinel does. A relative path is resolved against `dir`, where scripts run.
pub(crate) fn is_executable(dir: &Path, path: &str) -> bool {
    !path.is_empty() && rustix::fs::access(dir.join(path), rustix::fs::Access::EXEC_OK).is_ok()
}

impl Includes for FileIncludes {
    fn read(&mut self, pattern: &str) -> Result<Vec<(String, String)>, String> {
        let key = self.dir.join(pattern);
        let found = match self.included.texts.get(&key) {
            Some(found) => found.clone(),
            None => self.read_from_disk(pattern)?,
        };
        self.bytes += found.iter().map(|(_, text)| text.len().max(1024)).sum::<usize>();
        check_size(self.bytes)?;
        self.included.texts.insert(key, found.clone());
        Ok(found)
    }

    fn password(&mut self, path: &str) -> Result<(PathBuf, String), String> {
        let path = std::path::absolute(self.dir.join(path)).map_err(|error| os_text(&error))?;
        let password = self
            .included
            .passwords
            .get(&path)
            .cloned()
            .map_or_else(|| read_password(&path), Ok)?;
        self.included.passwords.insert(path.clone(), password.clone());
        Ok((path, password))
    }

    fn is_executable(&self, dir: &Path, path: &str) -> bool {
        is_executable(dir, path)
    }

    fn enter(&mut self, dir: &str) {
        self.dir.push(dir);
    }
}

impl FileIncludes {
    fn read_from_disk(&self, pattern: &str) -> Result<Vec<(String, String)>, String> {
        let paths = if pattern.contains(GLOB) {
            expand(&self.dir, Path::new(pattern))
        } else {
            vec![self.dir.join(pattern)]
        };
        let mut bytes = self.bytes;
        let read = |path: PathBuf| {
            let text = decode(&read_bytes(&path)?).map_err(|why| cannot_open(&path, &why))?;
            bytes += text.len().max(1024);
            check_size(bytes).map(|()| (path.display().to_string(), text))
        };
        paths.into_iter().map(read).collect()
    }
}

fn check_size(bytes: usize) -> Result<(), String> {
    match bytes > MAX_FILE_BYTES {
        true => Err("the included files exceed the limit of 16 MiB; include fewer".to_owned()),
        false => Ok(()),
    }
}

const GLOB: [char; 3] = ['*', '?', '['];

/// Expands a glob one path component at a time, like `glob(3)`. The result is sorted.
fn expand(dir: &Path, pattern: &Path) -> Vec<PathBuf> {
    let mut found = vec![dir.to_path_buf()];
    for part in pattern.components() {
        let part = part.as_os_str();
        let text = part.to_string_lossy();
        found = if text.contains(GLOB) {
            let mut matching: Vec<PathBuf> = found.iter().flat_map(|folder| entries(folder, &text)).collect();
            matching.sort();
            matching
        } else {
            found.into_iter().map(|folder| folder.join(part)).collect()
        };
    }
    found.retain(|path| path.exists());
    found
}

/// The entries of `folder` whose names match `pattern`.
fn entries(folder: &Path, pattern: &str) -> Vec<PathBuf> {
    let here = Path::new(".");
    let open = if folder.as_os_str().is_empty() {
        here
    } else {
        folder
    };
    let Ok(entries) = std::fs::read_dir(open) else {
        return Vec::new();
    };
    entries
        .flatten()
        .map(|entry| entry.file_name())
        .filter(|name| {
            let name = name.to_string_lossy();
            // As in a shell, `*` does not match hidden files.
            (!name.starts_with('.') || pattern.starts_with('.'))
                && sentinel_proto::glob::matches(pattern.as_bytes(), name.as_bytes())
        })
        .map(|name| folder.join(name))
        .collect()
}

fn read_bytes(path: &Path) -> Result<Vec<u8>, String> {
    let file = std::fs::File::open(path).map_err(|error| cannot_open(path, &with_remedy(&error)))?;
    read_limited(file, MAX_FILE_BYTES).map_err(|why| cannot_open(path, &why))
}

fn with_remedy(error: &std::io::Error) -> String {
    let (reason, user) = (os_text(error), rustix::process::geteuid().as_raw());
    match error.kind() {
        std::io::ErrorKind::PermissionDenied => format!(
            "{reason}. This process runs as user {user}: 'chown {user}' the file and its directory, or run as their owner"
        ),
        _ => reason,
    }
}

fn cannot_open(path: &Path, reason: &str) -> String {
    format!(
        "Fatal error, can't open config file '{}': {reason}",
        path.display()
    )
}

/// Decodes the file's bytes, recovering the text if an in-place rewrite was interrupted.
pub(crate) fn decode_or_recover(bytes: &[u8]) -> Result<String, String> {
    match journal::recover(bytes) {
        Some(text) => Ok(text),
        None => decode(bytes),
    }
}

/// Returns the main file's text, with a warning if it was recovered from an interrupted rewrite.
fn read_main(path: &Path) -> Result<(String, Option<String>), String> {
    let bytes = read_bytes(path)?;
    if let Some(text) = journal::recover(&bytes) {
        let repaired = format!(
            "{} was being rewritten when the process or the machine stopped: its text was restored",
            path.display()
        );
        return Ok((text, Some(repaired)));
    }
    let text = decode(&bytes).map_err(|why| cannot_open(path, &why))?;
    Ok((text, None))
}

/// Formats an OS error without Rust's suffix, such as `(os error 2)`.
pub(crate) fn os_text(error: &std::io::Error) -> String {
    let text = error.to_string();
    match text.find(" (os error") {
        Some(end) => text.get(..end).unwrap_or(&text).to_owned(),
        None => text,
    }
}

/// Validates the certificates and keys. An error holds the offending directive and the reason.
type CheckTls = fn(&TlsConfig) -> Result<(), (&'static str, String)>;

/// Reads and parses `path`; `extra` lines (command-line options) follow the file's text.
///
/// # Errors
/// Returns the message to print on stderr before exiting with status 1.
pub fn load(path: &Path, extra: &str, check_tls: CheckTls) -> Result<Config, String> {
    load_with(path, extra, check_tls, resolve_paths)
}

/// As [`load`], for `check-config`. The service runs in another working directory, so an unusable one is only a warning.
pub(crate) fn load_for_check(path: &Path, check_tls: CheckTls) -> Result<Config, String> {
    load_with(path, "", check_tls, |config| {
        let unresolved = config.clone();
        let result = resolve_paths(config);
        if result.is_ok() || rustix::fs::access(".", rustix::fs::Access::WRITE_OK).is_ok() {
            return result;
        }
        *config = unresolved;
        if config.dir == Config::new().dir {
            config.dir = std::env::temp_dir();
            config.warnings.push("the file sets no 'dir', and the current directory cannot be used. Set 'dir', unless the service passes --dir as our systemd unit does".to_owned());
        }
        resolve_paths(config)
    })
}

fn load_with(
    path: &Path,
    extra: &str,
    check_tls: CheckTls,
    resolve: impl Fn(&mut Config) -> Result<(), (&'static str, String)>,
) -> Result<Config, String> {
    let absolute = std::path::absolute(path).map_err(|error| os_text(&error))?;
    let (main, repaired) = read_main(&absolute)?;
    let (name, text) = (path.display().to_string(), joined(&main, extra));
    let mut includes = FileIncludes::default();
    let mut config = parse_file(&name, (&main, extra), &mut includes).map_err(|error| report(&error))?;
    config.included = includes.included;
    config.path = absolute;
    config.main_text = main;
    extra.clone_into(&mut config.extra);
    config.warnings.extend(repaired);
    let resolved = resolve(&mut config);
    // Check TLS here, so that the error can cite the offending line.
    let usable = resolved.and_then(|()| check_tls(&config.tls));
    usable.map_err(|(directive, reason)| {
        let (line, raw) = locate(&text, directive);
        report(&ConfigError {
            file: name,
            line,
            raw,
            reason,
        })
    })?;
    Ok(config)
}

/// Makes paths absolute; checks `dir` and `logfile` as Redis does when it reads them.
fn resolve_paths(config: &mut Config) -> Result<(), (&'static str, String)> {
    let dir = std::path::absolute(&config.dir).map_err(|error| ("dir", os_text(&error)))?;
    let metadata = std::fs::metadata(&dir).map_err(|error| ("dir", os_text(&error)))?;
    if !metadata.is_dir() {
        return Err(("dir", "Not a directory".to_owned()));
    }
    if let Some(logfile) = config.logfile.take() {
        let logfile = dir.join(logfile);
        can_append(&logfile)
            .map_err(|error| ("logfile", format!("Can't open the log file: {}", os_text(&error))))?;
        config.logfile = Some(logfile);
    }
    config.pidfile = config.pidfile.take().map(|pidfile| dir.join(pidfile));
    config.unixsocket = config.unixsocket.take().map(|path| dir.join(path));
    config.tls.resolve(&dir);
    config.dir = dir;
    super::data_dir::choose(config).map_err(|reason| ("dir", reason))
}

/// Creates nothing: a log file left by `check-config` as root would stop the service from starting.
fn can_append(path: &Path) -> std::io::Result<()> {
    match (std::fs::OpenOptions::new().append(true).open(path), path.parent()) {
        (Err(error), Some(folder)) if error.kind() == std::io::ErrorKind::NotFound => {
            Ok(rustix::fs::access(folder, rustix::fs::Access::WRITE_OK)?)
        }
        (opened, _) => opened.map(drop),
    }
}

/// The number and text of the last line that sets `directive`.
fn locate(text: &str, directive: &str) -> (usize, String) {
    let mut found = (0, directive.to_owned());
    for (index, raw) in text.split('\n').enumerate() {
        let raw = raw.trim();
        let first = raw.split_whitespace().next().unwrap_or_default();
        if first.eq_ignore_ascii_case(directive) {
            found = (index.saturating_add(1), raw.to_owned());
        }
    }
    found
}

/// Formats a fatal configuration error as Redis does.
#[must_use]
pub fn report(error: &ConfigError) -> String {
    // Redis logs an unresolved host name before the report.
    let words = tokenize(&error.raw)
        .ok()
        .and_then(|lines| lines.into_iter().next());
    let host = words
        .filter(|_| error.reason == UNRESOLVED)
        .and_then(|line| line.words.get(3).cloned());
    let unresolved = host
        .map(|host| format!("Failed to resolve hostname '{}'\n", mistakes::excerpt(&host)))
        .unwrap_or_default();
    format!(
        "{unresolved}\n*** FATAL CONFIG FILE ERROR (Redis {REDIS_VERSION}) ***\nReading the configuration file, at line {}\n>>> '{}'\n{}\n({}){}",
        error.line,
        mistakes::excerpt(&redacted(&error.raw)),
        mistakes::excerpt(&error.reason),
        error.file,
        mistakes::likely_cause(&error.raw)
            .map(|cause| format!("\nLikely cause: {cause}."))
            .unwrap_or_default()
    )
}
