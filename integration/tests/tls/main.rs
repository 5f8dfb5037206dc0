//! End-to-end tests of TLS on client, server and peer connections, with real Redis servers and `redis-cli --tls`.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test fails by panicking"
)]

mod admin;
mod certs;
mod libraries;
mod renewal;
mod world;

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use integration::harness::Daemon;
use integration::harness::ports::Port;
use integration::harness::process::{Process, tail};
use integration::harness::resp;
use integration::harness::scenario::require;
use integration::harness::sentinel::{GROUP, Program};
use integration::harness::wait::wait_for;
use rustix::process::Signal;
use tokio_rustls::rustls;

use certs::{Ca, CertAndKey};
use world::{TIMEOUT, World};

/// Three Redis servers and three sentinels without any plain port.
fn deployment(world: &World) -> Result<(Vec<Daemon>, Vec<Daemon>)> {
    let master = world.redis("redis-0", Port::reserve()?, None)?;
    let mut servers = vec![master];
    for index in 1..3 {
        let master = servers[0].port();
        servers.push(world.redis(&format!("redis-{index}"), Port::reserve()?, Some(master))?);
    }
    let program = Program::from_environment()?;
    let ports = [Port::reserve()?, Port::reserve()?, Port::reserve()?];
    let numbers: Vec<u16> = ports.iter().map(Port::number).collect();
    let mut nodes = Vec::new();
    for (index, port) in ports.into_iter().enumerate() {
        let mut lines = format!(
            "sentinel monitor {GROUP} 127.0.0.1 {} 2\nsentinel down-after-milliseconds {GROUP} 1000\n\
             sentinel failover-timeout {GROUP} 10000\n",
            servers[0].port()
        );
        for peer in numbers.iter().filter(|number| **number != port.number()) {
            lines.push_str(&format!("sentinel peer 127.0.0.1 {peer}\n"));
        }
        nodes.push(world.sentinel(&format!("sentinel-{index}"), port, &lines, &program)?);
    }
    Ok((servers, nodes))
}

fn knows_all(world: &World, node: &Daemon) -> Result<()> {
    let master = ["SENTINEL", "MASTER", GROUP];
    let field = |name: &str| world.field(node, &master, name);
    let actual = (
        field("flags")?,
        field("num-slaves")?,
        field("num-other-sentinels")?,
    );
    ensure!(
        (actual.0.as_str(), actual.1.as_str(), actual.2.as_str()) == ("master", "2", "2"),
        "{}: {actual:?}",
        node.name()
    );
    Ok(())
}

#[test]
fn a_cluster_with_tls_everywhere_bootstraps_and_fails_over() {
    let world = World::new();
    let (mut servers, nodes) = deployment(&world).unwrap();
    let outcome = (|| -> Result<()> {
        for node in &nodes {
            wait_for("the whole deployment is seen", TIMEOUT, || {
                knows_all(&world, node)
            })?;
        }
        let output = world.cli(&nodes[0], &["SENTINEL", "SENTINELS", GROUP])?;
        for other in &nodes[1..] {
            let port = other.port().to_string();
            ensure!(
                output.lines().any(|line| line == port),
                "no tls-port {port} in:\n{output}"
            );
        }
        let info = world.cli(&nodes[0], &["INFO", "server"])?;
        let port = nodes[0].port();
        let line = format!("listener2:name=tls,bind=*,bind=-::*,port={port}");
        ensure!(
            info.contains(&line) && info.contains(&format!("tcp_port:{port}")),
            "{info}"
        );
        ensure!(!info.contains("listener0"), "{info}");
        ensure!(
            nodes[0].dir().join(format!("raft-{port}")).is_dir(),
            "no data directory"
        );

        servers[0].process().unwrap().kill9()?;
        let old = servers[0].port();
        let new = wait_for("all name one new master", TIMEOUT, || {
            let named: Vec<u16> = nodes
                .iter()
                .map(|node| world.master(node))
                .collect::<Result<_>>()?;
            ensure!(
                named[0] != old && named.iter().all(|port| *port == named[0]),
                "{named:?}"
            );
            Ok(named[0])
        })?;
        let survivors: Vec<&Daemon> = servers[1..].iter().collect();
        let master = survivors
            .iter()
            .find(|server| server.port() == new)
            .context("a survivor")?;
        wait_for("the other replica follows it", TIMEOUT, || {
            let info = world.cli(master, &["INFO", "replication"])?;
            ensure!(
                info.contains("role:master") && info.contains("connected_slaves:1"),
                "{info}"
            );
            Ok(())
        })
    })();
    if let Err(error) = outcome {
        let logs: String = nodes
            .iter()
            .map(|n| format!("--- {}\n{}", n.name(), n.log()))
            .collect();
        panic!("{error:#}\n{logs}");
    }
}

/// Whether a client with this certificate gets an answer.
fn is_served(world: &World, node: &Daemon, certificate: Option<&CertAndKey>) -> bool {
    world
        .cli_as(node.port(), certificate, &["PING"])
        .is_ok_and(|answer| answer == "PONG")
}

#[test]
fn garbage_and_half_open_handshakes_block_no_client_and_leak_nothing() {
    let world = World::new();
    let mut node = world.single_sentinel("node", "maxclients 200\n");
    let pid = node.process().unwrap().id();
    let descriptors = |pid| std::fs::read_dir(format!("/proc/{pid}/fd")).map_or(0, Iterator::count);
    let before = descriptors(pid);
    let connect = || TcpStream::connect(("127.0.0.1", node.port())).unwrap();
    // Plain text in place of a handshake is refused at once.
    for bytes in [
        &b"PING\r\n"[..],
        b"*1\r\n$4\r\nPING\r\n",
        &[0; 600],
        &[0x16, 3, 1, 0xff, 0xff, 1],
    ] {
        let mut stream = connect();
        stream.write_all(bytes).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        let mut answer = Vec::new();
        // Closed, with an alert at most; a reset is a close, too.
        let _ = stream.read_to_end(&mut answer);
        assert!(!answer.contains(&b'+') && answer.len() < 16, "{answer:?}");
    }
    // Half of the connections send a partial ClientHello, and the rest send nothing.
    let mut half_open: Vec<TcpStream> = (0..100).map(|_| connect()).collect();
    for stream in half_open.iter_mut().step_by(2) {
        stream.write_all(&[0x16, 3, 1, 0, 200, 1, 0]).unwrap();
    }
    let served = integration::harness::time::now();
    assert!(
        is_served(&world, &node, Some(&world.certificate)),
        "beside half-open handshakes"
    );
    assert!(
        served.elapsed() < Duration::from_secs(4),
        "it waited for them: {:?}",
        served.elapsed()
    );
    wait_for("half-open handshakes are closed", TIMEOUT, || {
        for stream in &mut half_open {
            stream.set_nonblocking(true)?;
            let end = stream.read(&mut [0; 64]);
            let open = end
                .as_ref()
                .is_err_and(|e| e.kind() == std::io::ErrorKind::WouldBlock);
            ensure!(!open, "one is open");
        }
        Ok(())
    })
    .unwrap();
    wait_for("nothing is left of them", TIMEOUT, || {
        let info = world.cli(&node, &["INFO", "clients"])?;
        ensure!(
            info.contains("connected_clients:1\r") || info.contains("connected_clients:1\n"),
            "{info}"
        );
        ensure!(
            descriptors(pid) <= before + 4,
            "{} descriptors, {before} before",
            descriptors(pid)
        );
        Ok(())
    })
    .unwrap();
    assert!(
        node.process().unwrap().exit_status().is_none(),
        "it ended:\n{}",
        node.log()
    );
}

/// The certificate that the node presents in a new handshake.
fn served_certificate(port: u16, certificate: &CertAndKey) -> Result<Vec<u8>> {
    use rustls::pki_types::pem::PemObject as _;
    use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let chain = vec![CertificateDer::from(certificate.der.clone())];
    let key = PrivateKeyDer::from_pem_file(&certificate.key)?;
    let config = rustls::ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AcceptAnyCertificate(provider)))
        .with_client_auth_cert(chain, key)?;
    let mut connection = rustls::ClientConnection::new(Arc::new(config), ServerName::try_from("any")?)?;
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    while connection.is_handshaking() {
        connection.complete_io(&mut stream)?;
    }
    let chain = connection.peer_certificates().context("no certificate")?;
    Ok(chain.first().context("an empty chain")?.to_vec())
}

/// Accepts any server certificate, so that the test can inspect it.
#[derive(Debug)]
struct AcceptAnyCertificate(Arc<rustls::crypto::CryptoProvider>);

impl rustls::client::danger::ServerCertVerifier for AcceptAnyCertificate {
    fn verify_server_cert(
        &self,
        _: &rustls::pki_types::CertificateDer<'_>,
        _: &[rustls::pki_types::CertificateDer<'_>],
        _: &rustls::pki_types::ServerName<'_>,
        _: &[u8],
        _: rustls::pki_types::UnixTime,
    ) -> Result<rustls::client::danger::ServerCertVerified, rustls::Error> {
        Ok(rustls::client::danger::ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &rustls::pki_types::CertificateDer<'_>,
        _: &rustls::DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
        Ok(rustls::client::danger::HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &rustls::pki_types::CertificateDer<'_>,
        _: &rustls::DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
        Ok(rustls::client::danger::HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}

#[test]
fn changed_certificates_are_used_without_a_restart() {
    let world = World::new();
    let client = world.ca.issue(world.path(), "client");
    let mut node = world.single_sentinel("node", "");
    let port = node.port();
    assert_eq!(served_certificate(port, &client).unwrap(), world.certificate.der);

    // The node notices a renewal because the files change.
    let renewed = world.ca.issue(world.path(), "server");
    let wait_served = |what: &str, pair: &CertAndKey| {
        wait_for(what, TIMEOUT, || {
            let actual = served_certificate(port, &client)?;
            ensure!(actual == pair.der, "another certificate is shown");
            Ok(())
        })
        .unwrap_or_else(|error| panic!("{error:#}\n{}", node.log()));
    };
    wait_served("the renewed certificate is shown", &renewed);

    // A broken file is logged once, and the previous certificate stays in use.
    let good = std::fs::read_to_string(&renewed.cert).unwrap();
    certs::replace(&renewed.cert, "not a certificate");
    wait_for("the broken file is told", TIMEOUT, || {
        ensure!(
            node.log().contains("TLS certificates not reloaded"),
            "{}",
            node.log()
        );
        Ok(())
    })
    .unwrap();
    assert_eq!(served_certificate(port, &client).unwrap(), renewed.der);
    assert!(node.log().contains("server.crt"), "{}", node.log());
    certs::replace(&renewed.cert, &good);

    // SIGHUP reloads at once, and does not stop the node.
    let again = world.ca.issue(world.path(), "server");
    node.process().unwrap().signal(Signal::HUP).unwrap();
    let wait_served = |what: &str, pair: &CertAndKey| {
        wait_for(what, TIMEOUT, || {
            ensure!(
                served_certificate(port, &client)? == pair.der,
                "another certificate is shown"
            );
            Ok(())
        })
        .unwrap();
    };
    wait_served("the certificate is shown after SIGHUP", &again);
    assert_eq!(node.log().matches("not reloaded").count(), 1, "{}", node.log());
    assert!(node.process().unwrap().exit_status().is_none(), "{}", node.log());
}

/// Runs our program on a config file that it must reject, and returns its output.
fn refused(world: &World, lines: &str) -> String {
    let Program::Ours(program) = Program::from_environment().unwrap() else {
        panic!("for our program only")
    };
    let dir = world.path().join("refused");
    let _ = std::fs::remove_dir_all(&dir);
    std::fs::create_dir_all(&dir).unwrap();
    let port = Port::reserve().unwrap();
    let config = dir.join("sentinel.conf");
    let text = format!(
        "dir {}\nport 0\ntls-port {}\n{lines}",
        dir.display(),
        port.number()
    );
    std::fs::write(&config, text).unwrap();
    let out = dir.join("output.txt");
    let args = [config.display().to_string()];
    let mut process = Process::spawn("refused", &program, &args, &dir, &out).unwrap();
    let status = process.wait_exit(Duration::from_secs(20)).unwrap();
    assert_eq!(status.code(), Some(1), "{lines}");
    tail(&out, 20)
}

#[test]
fn wrong_lines_and_files_are_refused_with_a_remedy() {
    let world = World::new();
    let other = world.ca.issue(world.path(), "other");
    let (cert, key, ca) = (
        world.certificate.cert.display(),
        world.certificate.key.display(),
        world.ca.file.display(),
    );
    let cases = [
        (String::new(), "No tls-cert-file configured!"),
        (format!("tls-cert-file {cert}\n"), "No tls-key-file configured!"),
        (
            format!("tls-cert-file {cert}\ntls-key-file {key}\n"),
            "Either tls-ca-cert-file or tls-ca-cert-dir must be specified",
        ),
        (
            format!("tls-cert-file /no/such.crt\ntls-key-file {key}\ntls-ca-cert-file {ca}\n"),
            "cannot read '/no/such.crt': No such file or directory",
        ),
        (
            format!(
                "tls-cert-file {cert}\ntls-key-file {}\ntls-ca-cert-file {ca}\n",
                other.key.display()
            ),
            "does not belong to the certificate",
        ),
        (
            format!("tls-cert-file {key}\ntls-key-file {key}\ntls-ca-cert-file {ca}\n"),
            "holds no certificate in PEM form",
        ),
        (
            format!("tls-cert-file {cert}\ntls-key-file {cert}\ntls-ca-cert-file {ca}\n"),
            "holds no private key in PEM form",
        ),
        (
            format!(
                "tls-cert-file {cert}\ntls-key-file {key}\ntls-ca-cert-dir {}\n",
                world.path().join("refused").display()
            ),
            "holds no CA certificate in PEM form",
        ),
        (
            "tls-auth-clients maybe\n".to_owned(),
            "argument(s) must be one of the following: no, yes, optional",
        ),
        (
            "tls-protocols TLSv1.1\n".to_owned(),
            "Use 'TLSv1.2' and 'TLSv1.3'",
        ),
        (
            "unixsocketperm 999\n".to_owned(),
            "argument couldn't be parsed as an octal number",
        ),
        (
            "bind-source-addr localhost\n".to_owned(),
            "must be a literal IP address",
        ),
    ];
    for (lines, reason) in cases {
        let printed = refused(&world, &lines);
        assert!(printed.contains("FATAL CONFIG FILE ERROR"), "{lines}{printed}");
        assert!(printed.contains(reason), "{lines}no {reason:?} in:\n{printed}");
    }
}

/// Encrypts the key with `openssl`, and returns the new file's path.
fn encrypt(pair: &CertAndKey, form: &[&str]) -> std::path::PathBuf {
    let to = pair.key.with_extension("encrypted");
    let done = Command::new("openssl")
        .args(form)
        .args(["-passout", "pass:open sesame", "-in"])
        .arg(&pair.key)
        .arg("-out")
        .arg(&to)
        .output()
        .unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    to
}

#[test]
fn a_unix_socket_is_served_and_removed() {
    let world = World::new();
    let path = world.path().join("node.sock");
    let mut node = world.single_sentinel(
        "node",
        &format!("unixsocket {}\nunixsocketperm 700\n", path.display()),
    );
    let mode = std::fs::metadata(&path).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o700);
    let ask = |words: &[&str]| {
        let output = Command::new("redis-cli")
            .arg("-s")
            .arg(&path)
            .args(words)
            .output()
            .unwrap();
        String::from_utf8_lossy(&output.stdout).trim_end().to_owned()
    };
    assert_eq!(ask(&["PING"]), "PONG");
    let info = ask(&["INFO", "server"]);
    assert!(
        info.contains(&format!("listener1:name=unix,bind={}", path.display())),
        "{info}"
    );
    let line = ask(&["CLIENT", "LIST"]);
    let addresses = format!("addr={0}:0 laddr={0}:0", path.display());
    assert!(line.contains(&addresses) && line.contains("flags=U"), "{line}");
    node.process().unwrap().terminate().unwrap();
    assert!(!path.exists(), "the socket's file is left");
}

#[test]
fn links_to_redis_leave_from_the_source_address() {
    let world = World::new();
    let server = world.redis("redis", Port::reserve().unwrap(), None).unwrap();
    let lines = format!(
        "bind-source-addr 127.0.0.9\nsentinel monitor {GROUP} 127.0.0.1 {} 1\n",
        server.port()
    );
    let node = world.single_sentinel("node", &lines);
    wait_for("the sentinel's links are there", TIMEOUT, || {
        let list = world.cli(&server, &["CLIENT", "LIST"])?;
        let links: Vec<&str> = list
            .lines()
            .filter(|line| line.contains("name=sentinel-"))
            .collect();
        ensure!(links.len() >= 2, "{list}");
        ensure!(
            links.iter().all(|line| line.contains("addr=127.0.0.9:")),
            "{list}"
        );
        Ok(())
    })
    .unwrap_or_else(|error| panic!("{error:#}\n{}", node.log()));
}

/// One sentinel connects in plain text to a TLS port, and the other with TLS to a plain port.
#[test]
fn a_tls_mismatch_between_sentinels_is_explained() {
    let world = World::new();
    let [plain, other] = [Port::reserve().unwrap(), Port::reserve().unwrap()];
    let tls = Port::reserve().unwrap();
    let lines = format!(
        "port {}\ntls-replication no\nsentinel peer 127.0.0.1 {}\n",
        plain.number(),
        tls.number()
    );
    let program = Program::from_environment().unwrap();
    let one = world.single_sentinel("one", &lines);
    let lines = format!(
        "port {}\nsentinel peer 127.0.0.1 {}\n",
        other.number(),
        plain.number()
    );
    let two = world.sentinel("two", tls, &lines, &program).unwrap();
    for (node, text) in [
        (&one, "set 'tls-replication yes'"),
        (&two, "is that its tls-port?"),
    ] {
        wait_for(text, TIMEOUT, || {
            ensure!(node.log().contains(text), "{}: {}", node.name(), node.log());
            Ok(())
        })
        .unwrap();
    }
}

#[test]
fn a_plain_port_and_a_tls_port_side_by_side() {
    let world = World::new();
    let plain = Port::reserve().unwrap();
    let node = world.single_sentinel("node", &format!("port {}\n", plain.number()));
    let mut client = resp::Client::connect(plain.number(), Duration::from_secs(5)).unwrap();
    let info = client.command(&["INFO", "server"]).unwrap().text().unwrap();
    assert!(info.contains(&format!("tcp_port:{}", plain.number())), "{info}");
    assert!(
        info.contains("listener0:name=tcp") && info.contains("listener2:name=tls"),
        "{info}"
    );
    assert!(is_served(&world, &node, Some(&world.certificate)));
    assert!(node.dir().join(format!("raft-{}", plain.number())).is_dir());
}

mod needs_redis_sentinel {
    use super::*;

    #[test]
    fn clients_are_let_in_as_redis_sentinel_lets_them_in() {
        let world = World::new();
        let other_ca = Ca::new(world.path(), "strange");
        let (right, wrong) = (
            world.ca.issue(world.path(), "right"),
            other_ca.issue(world.path(), "wrong"),
        );
        let ours = Program::from_environment().unwrap();
        require("redis-sentinel");
        let programs = [("ours", &ours), ("stock", &Program::Stock)];
        // For each mode: whether a client without a certificate is served, and whether one with another CA's is.
        for (mode, none, other) in [
            ("yes", false, false),
            ("optional", true, false),
            ("no", true, true),
        ] {
            let lines = format!("tls-auth-clients {mode}\n");
            for &(name, program) in &programs {
                let name = format!("{name}-{mode}");
                let node = world
                    .sentinel(&name, Port::reserve().unwrap(), &lines, program)
                    .unwrap();
                assert!(
                    is_served(&world, &node, Some(&right)),
                    "{name}: the right certificate"
                );
                assert_eq!(is_served(&world, &node, None), none, "{name}: no certificate");
                assert_eq!(
                    is_served(&world, &node, Some(&wrong)),
                    other,
                    "{name}: of another CA"
                );
            }
        }
    }
}

mod needs_openssl {
    use super::*;

    #[test]
    fn an_encrypted_key_needs_its_password() {
        require("openssl");
        let world = World::new();
        let lines = |key: &std::path::Path, pass: &str| {
            format!(
                "tls-cert-file {}\ntls-key-file {}\ntls-ca-cert-file {}\n{pass}",
                world.certificate.cert.display(),
                key.display(),
                world.ca.file.display()
            )
        };
        let key = encrypt(&world.certificate, &["pkcs8", "-topk8", "-v2", "aes-256-cbc"]);
        assert!(refused(&world, &lines(&key, "")).contains("set tls-key-file-pass"));
        let wrong = refused(&world, &lines(&key, "tls-key-file-pass wrong\n"));
        assert!(wrong.contains("the password is wrong"), "{wrong}");
        let right = lines(&key, "tls-key-file-pass \"open sesame\"\n");
        let node = world.single_sentinel("node", &right);
        assert!(is_served(&world, &node, Some(&world.certificate)));
        let old = encrypt(&world.certificate, &["ec", "-aes256"]);
        let output = refused(&world, &lines(&old, "tls-key-file-pass \"open sesame\"\n"));
        assert!(output.contains("openssl pkcs8 -topk8"), "{output}");
    }

    #[test]
    fn certificates_as_openssl_makes_them_are_good_enough() {
        require("openssl");
        let mut world = World::new();
        world.certificate = world.ca.issue_by_openssl(world.path(), "openssl");
        let server = world.redis("redis", Port::reserve().unwrap(), None).unwrap();
        let lines = format!("sentinel monitor {GROUP} 127.0.0.1 {} 1\n", server.port());
        let node = world.single_sentinel("node", &lines);
        wait_for("the master is seen in TLS", TIMEOUT, || {
            let list = world.cli(&server, &["CLIENT", "LIST"])?;
            ensure!(list.contains("name=sentinel-"), "{list}");
            let flags = world.field(&node, &["SENTINEL", "MASTER", GROUP], "flags")?;
            ensure!(flags == "master", "{flags}");
            Ok(())
        })
        .unwrap_or_else(|error| panic!("{error:#}\n{}", node.log()));
    }
}
