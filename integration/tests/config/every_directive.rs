//! Every directive in `CONFIG GET *` of each installed server must load, with the value that the server reports.

use std::path::Path;

use integration::harness::ports::Port;
use integration::harness::redis::{self, Access};
use integration::harness::{Daemon, Deployment};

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
    every_directive_loads(&redis::program().unwrap());
}

#[test]
#[ignore = "needs the servers of tools/install-servers; make servers-test runs it"]
fn every_directive_of_newer_servers_loads() {
    for version in ["redis-8", "valkey-9.1"] {
        every_directive_loads(&redis::installed(version).unwrap());
    }
}

fn every_directive_loads(program: &Path) {
    let mut world = Deployment::new().unwrap();
    world.server(Access::Open, "").unwrap();
    let server = &mut world.servers[0];
    server.kill().unwrap();
    server.set_program(program, &[]).unwrap();
    server.start().unwrap();
    let mut client = server.client().unwrap();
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
    text.push_str("user app on >secret ~* &* +@all -@array resetdbs db=0\n");
    let mut node = Daemon::start_with_config(folder.path(), &text, port.number()).unwrap_or_else(|error| {
        panic!("{error:#}\n{text}\nREPRODUCE WITH: cargo test --workspace --test config every_directive")
    });
    assert_eq!(
        node.logged("has no effect in this version"),
        node.logged("'tls-auth-clients-user' has no effect")
    );
    node.process().unwrap().terminate().unwrap();
}
