//! Parses the arguments, loads the configuration, starts logging and calls [`sentinel_node::startup::run`].

use std::path::Path;
use std::process::ExitCode;

use sentinel_node::cli::{self, Invocation};
use sentinel_node::clients::{OpenFiles, raise_open_files};
use sentinel_node::clock::SystemClock;
use sentinel_node::config::{self, Config};
use sentinel_node::service::{background, title};
use sentinel_node::{log, startup, tls};

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    let args: Result<Vec<String>, _> = std::env::args_os().map(std::ffi::OsString::into_string).collect();
    let Ok([program, args @ ..]) = args.as_deref() else {
        eprintln!("an argument is not valid UTF-8: rename the file, or correct the value");
        return ExitCode::FAILURE;
    };
    match cli::parse(program, args) {
        Invocation::Version => {
            println!("{}", cli::version(Some(program)));
            ExitCode::SUCCESS
        }
        // The flag is false for help, and true for a usage error.
        Invocation::Message(text, false) => {
            print!("{text}");
            ExitCode::SUCCESS
        }
        Invocation::Message(text, true) => cli::failed(text.trim_end()),
        Invocation::Command(command) => command.run(),
        Invocation::Daemon { file, extra, stdin } => daemon(file.as_deref(), extra, stdin),
    }
}

fn daemon(file: Option<&str>, extra: String, stdin: bool) -> ExitCode {
    let clock = SystemClock::start();
    let Some(file) = file else {
        return refuse(
            &Config::new(),
            clock,
            "Sentinel needs config file on disk to save state. Exiting...",
        );
    };
    let more = match read_stdin(stdin) {
        Ok(more) => more,
        Err(error) => {
            eprintln!("cannot read more configuration from stdin: {error}");
            return ExitCode::FAILURE;
        }
    };
    // Lines from stdin come before the options, which win.
    let mut config = match config::load(Path::new(file), &format!("{more}\n{extra}"), tls::check) {
        Ok(config) => config,
        Err(report) => {
            eprintln!("{report}");
            if !file.contains(['/', '.']) && !Path::new(file).exists() {
                eprintln!("'{file}' is not a command either: see sentinel-node --help");
            }
            return ExitCode::FAILURE;
        }
    };
    let arguments = title::Arguments {
        file,
        options: &extra,
        has_input: stdin,
    };
    match background::daemonize(&mut config, arguments) {
        Ok(background::Process::Sentinel) => {}
        Ok(background::Process::Parent) => return ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("cannot start the process in the background: {error}");
            return ExitCode::FAILURE;
        }
    }
    title::reexec_with_title(&config, arguments);
    if let Err(error) = log::init(&config, clock) {
        eprintln!("cannot start the log: {error}");
        return ExitCode::FAILURE;
    }
    abort_on_panic();
    if !prepare_process(&mut config) {
        log::flush();
        return ExitCode::FAILURE;
    }
    config.sentinel.is_drop_in = title::is_drop_in();
    if config.sentinel.rewrite_config == Some(true) {
        if let Err(reason) = config::check_writable(&config.path) {
            let path = config.path.display();
            tracing::warn!("Sentinel config file {path} is not writable: {reason}. Exiting...");
            log::flush();
            return ExitCode::FAILURE;
        }
    }
    let status = match startup::run(config) {
        Ok(status) => status,
        Err(error) => {
            tracing::warn!("{error:#}");
            background::report(&format!("{error:#}"));
            ExitCode::FAILURE
        }
    };
    log::flush();
    status
}

/// Reads more configuration from stdin, if the `-` argument was given.
fn read_stdin(wanted: bool) -> Result<String, String> {
    if !wanted {
        return Ok(String::new());
    }
    let text = config::decode(&config::read_limited(std::io::stdin(), config::MAX_FILE_BYTES)?);
    // Scripts inherit standard input, and could read a file of passwords again.
    if let Ok(null) = std::fs::File::open("/dev/null") {
        let _ = rustix::stdio::dup2_stdin(null);
    }
    text
}

fn refuse(config: &Config, clock: SystemClock, reason: &str) -> ExitCode {
    if log::init(config, clock).is_ok() {
        tracing::warn!("{reason}");
        log::flush();
    }
    ExitCode::FAILURE
}

/// Logs the startup banner and raises the open-file limit. Returns false, after logging why, if the process cannot run.
fn prepare_process(config: &mut Config) -> bool {
    tracing::info!("oO0OoO0OoO0Oo Sentinel on Raft is starting oO0OoO0OoO0Oo");
    tracing::info!(
        "Sentinel on Raft version={}, bits={}, pid={}, just started",
        env!("CARGO_PKG_VERSION"),
        usize::BITS,
        std::process::id()
    );
    tracing::info!("Configuration loaded");
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    match raise_open_files(config.maxclients, config.masters.len()) {
        OpenFiles::Enough => {}
        OpenFiles::Raised(line) => tracing::info!("{line}"),
        OpenFiles::ClientsReduced(maxclients, lines) => {
            config.maxclients = maxclients;
            lines.iter().for_each(|line| tracing::warn!("{line}"));
        }
        OpenFiles::TooFew(line) => {
            tracing::warn!("{line}");
            return false;
        }
    }
    tracing::info!("Running mode=sentinel, port={}.", config.main_port());
    true
}

/// A panic anywhere means that an invariant is broken: the service manager starts a fresh process, and safety comes
/// from the log. Release builds abort by themselves; debug builds do the same here.
fn abort_on_panic() {
    std::panic::set_hook(Box::new(|panic| {
        tracing::warn!("=== SENTINEL BUG REPORT: {panic}");
        log::flush();
        std::process::abort();
    }));
}
