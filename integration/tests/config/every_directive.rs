//! Every directive in `CONFIG GET *` of the installed `redis-server` must load, with the value that the server reports.

use integration::harness::Daemon;
use integration::harness::ports::Port;
use integration::harness::{Cluster, ClusterOptions};

/// Directives whose effects would interfere with the test.
const LEFT_OUT: [&str; 8] = [
    "port",
    "dir",
    "daemonize",
    "pidfile",
    "logfile",
    "aclfile",
    "requirepass",
    "bind",
];

#[test]
fn every_directive_of_the_installed_server_loads() {
    let options = ClusterOptions {
        sentinels: 0,
        replicas: 0,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_servers(options).unwrap();
    let mut client = cluster.servers[0].client().unwrap();
    let all = client.command(&["CONFIG", "GET", "*"]).unwrap().pairs().unwrap();
    assert!(all.len() > 100, "only {} directives", all.len());

    let folder = tempfile::tempdir().unwrap();
    let (port, admin) = (Port::reserve().unwrap(), Port::reserve().unwrap());
    let mut text = format!(
        "port {}\nadmin-port {}\ndir {}\n",
        port.number(),
        admin.number(),
        folder.path().display()
    );
    for (name, value) in all.iter().filter(|(name, _)| !LEFT_OUT.contains(&name.as_str())) {
        // An unset `replicaof` has an empty value, which is not valid in a file.
        if name.ends_with("of") && value.is_empty() {
            continue;
        }
        // These directives take several arguments, so their values must not be quoted as one.
        let several = [
            "client-output-buffer-limit",
            "oom-score-adj-values",
            "latency-tracking-info-percentiles",
            "save",
        ];
        let value = match several.contains(&name.as_str()) && !value.is_empty() {
            true => value.clone(),
            false => format!("\"{value}\""),
        };
        text.push_str(&format!("{name} {value}\n"));
    }
    let mut node = Daemon::start_with_config(folder.path(), &text, port.number()).unwrap_or_else(|error| {
        panic!("{error:#}\n{text}\nREPRODUCE WITH: cargo test --workspace --test config every_directive")
    });
    node.process().unwrap().terminate().unwrap();
}
