//! Tests the binary's arguments, its startup errors and `check-config`.

use std::process::{Command, Output};

fn run(args: &[&str]) -> Output {
    // A sentinel creates its data directory in the working directory.
    let folder = tempfile::tempdir().unwrap();
    Command::new(env!("CARGO_BIN_EXE_sentinel-node"))
        .current_dir(&folder)
        .args(args)
        .output()
        .unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn version_and_help_print_and_exit() {
    assert!(text(&run(&["--version"]).stdout).starts_with("Sentinel on Raft v="));
    assert!(text(&run(&["-h"]).stdout).contains("sentinel.conf"));
    let status = run(&["status", "--help"]);
    assert!(status.status.success() && text(&status.stdout).contains("--watch"));
}

#[test]
fn a_configuration_file_is_mandatory() {
    let output = run(&[]);
    assert_eq!(output.status.code(), Some(1));
    let log = text(&output.stdout);
    assert!(
        log.contains(" # Sentinel needs config file on disk to save state. Exiting..."),
        "{log}"
    );
    let output = run(&["/nonexistent/sentinel.conf"]);
    assert_eq!(output.status.code(), Some(1));
    let expected =
        "Fatal error, can't open config file '/nonexistent/sentinel.conf': No such file or directory\n";
    assert_eq!(text(&output.stderr), expected);
}

#[test]
fn a_broken_line_is_named_and_nothing_is_written() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("s.conf");
    std::fs::write(&path, "port 26379\nsentinel monitor m 127.0.0.1 6379 0\n").unwrap();
    let path = path.to_str().unwrap();
    let output = run(&[path, "--dir", dir.path().to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(
        text(&output.stderr),
        format!(
            "\n*** FATAL CONFIG FILE ERROR (Redis 7.0.15) ***\nReading the configuration file, at line 2\n\
             >>> 'sentinel monitor m 127.0.0.1 6379 0'\nQuorum must be 1 or greater.\n({path})\n"
        )
    );
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
}

#[test]
fn status_suggests_a_fix_when_the_sentinel_is_not_running() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    drop(listener);
    let output = run(&["status", "--admin", &address]);
    assert_eq!(output.status.code(), Some(1));
    let error = text(&output.stderr);
    assert!(
        error.contains("Connection refused") && error.contains("--admin"),
        "{error}"
    );
}

/// Returns whether `check-config` accepts the file, and its stderr.
fn check_config(bytes: &[u8]) -> (bool, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, bytes).unwrap();
    let output = run(&["check-config", file.path().to_str().unwrap()]);
    (output.status.success(), text(&output.stderr))
}

#[test]
fn check_config_refuses_files_past_a_limit_within_one_gigabyte() {
    let numbered = |count: usize, line: fn(usize) -> String| (0..count).map(line).collect::<String>();
    let monitor = "sentinel monitor m 127.0.0.1 6379 2\n";
    for (content, cause) in [
        (
            numbered(20_000, |n| format!("sentinel monitor m{n} 127.0.0.1 6379 2\n")),
            "more than 2000 masters",
        ),
        (
            numbered(20_000, |n| format!("sentinel peer h{n} 1\n")),
            "more than 256 peers",
        ),
        ("a\n".repeat(8_000_000), "1,000,000 words"),
        ("a ".repeat(8_000_000), "1,000,000 words"),
        ("a\n".repeat(1_000_000), "Bad directive"),
        ("dir a\n".repeat(400_000), "too long"),
        (
            format!("{monitor}sentinel auth-pass m {}\n", "x".repeat(5_000)),
            "would not be monitored",
        ),
        (format!("{monitor}port 0\n"), "not listen anywhere"),
        (format!("{monitor}admin-port 26379\n"), "used twice"),
        (
            format!("{monitor}bind 192.0.2.1\n"),
            "not an address of this host",
        ),
    ] {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, content).unwrap();
        let mut limited = std::process::Command::new("sh");
        limited.args([
            "-c",
            "ulimit -v 1000000; exec \"$0\" check-config \"$1\"",
            env!("CARGO_BIN_EXE_sentinel-node"),
        ]);
        let output = limited.arg(file.path()).output().unwrap();
        let stderr = text(&output.stderr);
        assert!(
            output.status.code() == Some(1) && stderr.contains(cause),
            "{cause}: {stderr}"
        );
    }
}

#[test]
fn check_config_refuses_paths_that_a_start_could_not_use() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("raft-26380"), "").unwrap();
    let dir = folder.path().display();
    for (line, cause) in [
        ("port 26380".to_owned(), "not a directory"),
        (format!("unixsocket {dir}/{}", "s".repeat(120)), "too long"),
        (format!("unixsocket {dir}"), "it is a directory"),
    ] {
        let (is_valid, stderr) = check_config(format!("dir {dir}\n{line}\n").as_bytes());
        assert!(!is_valid && stderr.contains(cause), "{cause}: {stderr}");
    }
    assert!(check_config(format!("dir {dir}\nunixsocket relative.sock\n").as_bytes()).0);
}

#[test]
fn check_config_warns_of_likely_mistakes() {
    let monitor = "sentinel monitor m 127.0.0.1 6379 2\n";
    let stale: String = (1..300)
        .map(|port| format!("sentinel known-replica m 127.0.0.2 {port}\n"))
        .collect();
    for (content, warning) in [
        (String::new(), "no master is monitored"),
        ("port 6379\nsave 3600 1\n".to_owned(), "looks like a redis.conf"),
        (format!("{monitor}dir /tmp\n"), "may not survive a reboot"),
        (format!("{monitor}admin-bind 0.0.0.0\n"), "need a token"),
        (
            format!("{monitor}sentinel down-after-milliseconds m 5\n"),
            "not seconds",
        ),
        (
            format!("{monitor}protected-mode yes\nsentinel peer 10.0.0.2 26379\n"),
            "requirepass",
        ),
        (format!("{monitor}{stale}"), "discovered again"),
    ] {
        let (is_valid, stderr) = check_config(content.as_bytes());
        assert!(is_valid && stderr.contains(warning), "{warning}: {stderr}");
    }
}

#[test]
fn files_from_any_editor_load() {
    let unedited = include_str!("../../../deploy/sentinel.conf");
    assert!(
        check_config(unedited.as_bytes())
            .1
            .contains("no master is monitored")
    );
    let sample = unedited
        .replace("\n# sentinel ", "\nsentinel ")
        .replace("\n# requirepass ", "\nrequirepass ");
    let marked = format!("\u{feff}{}", sample.replace('\n', "\r\n"));
    let utf16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [
        sample.as_bytes(),
        marked.as_bytes(),
        &utf16,
        b"# caf\xe9\nrequirepass #secret\nsentinel monitor m 127.0.0.1 6379 2\n",
    ] {
        assert_eq!(check_config(bytes), (true, String::new()));
    }
}

#[test]
fn mistakes_are_reported_with_their_line_and_cause() {
    for (line, starts, cause) in [
        (
            "sentinel down-after-milliseconds m 5s",
            true,
            "'5s' is read as 5 ms",
        ),
        ("sentinel failover-timeout m 30,000", true, "read as 30 ms"),
        ("sentinel monitor n 127.0.0.1 6,380 2", true, "read as 6;"),
        ("sentinel auth-pass m secret\u{a0}", true, "no-break space"),
        ("requirepass \u{201c}secret\u{201d}", true, "typographic quote"),
        ("sentinel parallel-syncs\u{a0}m 1", false, "no-break space"),
        ("sentinel parallel-syncs m 1 # one", false, "trailing comment"),
        ("port 26379 # it's the default", false, "trailing comment"),
        ("bind 127.0.0.1 # local", false, "trailing comment"),
        ("include /dev/zero", false, "16 MiB"),
        (&"\x1b".repeat(100_000), false, "???..."),
    ] {
        let (started, stderr) =
            check_config(format!("sentinel monitor m 127.0.0.1 6379 2\n{line}\n").as_bytes());
        assert!(
            started == starts && stderr.contains("line 2") && stderr.contains(cause),
            "{stderr}"
        );
        assert!(stderr.len() < 1000 && !stderr.contains("secret"), "{stderr}");
    }
}

#[test]
fn endless_input_is_refused_with_the_limit() {
    assert!(text(&run(&["/dev/zero"]).stderr).contains("16 MiB"));
    assert!(text(&run(&["apply", "/dev/zero"]).stderr).contains("16 MiB"));
}

#[test]
fn checking_a_file_creates_nothing() {
    let dir = tempfile::tempdir().unwrap();
    assert!(check_config(format!("dir {}\nlogfile log\n", dir.path().display()).as_bytes()).0);
    assert_eq!(dir.path().read_dir().unwrap().count(), 0);
}

#[test]
fn a_background_start_reports_a_taken_port() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port().to_string();
    let output = run(&[
        "/dev/null",
        "--daemonize",
        "yes",
        "--bind",
        "127.0.0.1",
        "--port",
        &port,
    ]);
    assert!(
        !output.status.success() && text(&output.stderr).contains("Address already in use"),
        "{output:?}"
    );
}
