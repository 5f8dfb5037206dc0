//! Tests the work around failovers: scripts that drive the command line, notifications, post-mortems and two sites.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::harness::cli::{Answer, TOKEN, options, sentinelctl};
use integration::harness::data::{exec, write};
use integration::harness::firewall::Firewall;
use integration::harness::http::get;
use integration::harness::sentinel::{GROUP, Program};
use integration::harness::wait::{holds_for, wait_for};
use integration::harness::{Cluster, scenario};

const TIMEOUT: Duration = Duration::from_secs(60);

fn run(cluster: &Cluster, node: usize, line: &str) -> Result<Answer> {
    sentinelctl(
        cluster,
        node,
        &line.replace("NAME", GROUP).split(' ').collect::<Vec<_>>(),
    )
}

/// Runs a command once, and checks its status and a part of its output.
fn expect(cluster: &Cluster, line: &str, status: i32, text: &str) -> Result<()> {
    let answer = run(cluster, 0, line)?;
    ensure!(
        answer.status == status && (answer.text.contains(text) || answer.errors.contains(text)),
        "{line}: {answer:?}"
    );
    Ok(())
}

fn eventually(cluster: &Cluster, line: &str, status: i32, text: &str) -> Result<()> {
    wait_for(&format!("{line} says {text:?}"), TIMEOUT, || {
        expect(cluster, line, status, text)
    })
}

#[test]
fn exit_statuses_and_tenses_suit_scripts() {
    scenario("exit_statuses_and_tenses_suit_scripts", options(), |cluster| {
        let master = cluster.master_port()?;
        expect(cluster, "set NAME auto-failover=no", 0, "Warning")?;
        expect(cluster, "set NAME auto-failover=yes quorum=5", 3, "Warning")?;
        expect(
            cluster,
            "set NAME quorum=2 down-after-milliseconds=600000",
            0,
            "Done",
        )?;
        expect(
            cluster,
            &format!("failover NAME --to 127.0.0.1:{master}"),
            0,
            "nothing to do",
        )?;
        for line in ["topology nosuch --json", "topology --nosuch --json"] {
            let error: serde_json::Value = serde_json::from_str(&run(cluster, 0, line)?.text)?;
            ensure!(
                error["error"]
                    .as_str()
                    .is_some_and(|text| text.contains("nosuch")),
                "{error}"
            );
        }
        cluster.server_at_mut(master)?.kill()?;
        eventually(cluster, "why", 0, "does not answer")?;
        ensure!(!run(cluster, 0, "why")?.text.contains("If it died"));
        Ok(())
    });
}

#[test]
fn hosts_masters_and_lists_of_sentinels_need_no_loop() {
    scenario(
        "hosts_masters_and_lists_of_sentinels_need_no_loop",
        options(),
        |cluster| {
            expect(cluster, "downtime 127.0.0.1 1h", 0, "Downtime set")?;
            ensure!(run(cluster, 0, "downtime")?.text.matches("127.0.0.1:").count() >= 3);
            expect(cluster, "downtime 127.0.0.1 0", 0, "ended")?;
            expect(cluster, "downtime 127.0.0.9 1h", 1, "127.0.0.9")?;
            let drained = run(cluster, 0, "drain 127.0.0.1 --dry-run --json")?.text;
            ensure!(serde_json::from_str::<serde_json::Map<_, _>>(&drained)?.len() == 3);

            let replica = cluster.ports_except(cluster.master_port()?)[0];
            cluster.server_at_mut(replica)?.kill()?;
            wait_for("the replica is forgotten", TIMEOUT, || {
                expect(cluster, "reset NAME", 0, "Reset")?;
                cluster.node(0)?.check_info(GROUP, "slaves=1")
            })?;
            expect(cluster, "remove --master NAME --dry-run", 0, "would no longer")?;

            cluster.nodes[0].process()?.freeze()?;
            let admins: Vec<String> = cluster
                .nodes
                .iter()
                .map(|node| format!("127.0.0.1:{}", node.admin_port()))
                .collect();
            wait_for("another sentinel removes the master", TIMEOUT, || {
                let mut command = Command::new(Program::ours()?);
                let removed = command
                    .args([
                        "remove",
                        "--master",
                        GROUP,
                        "--token",
                        TOKEN,
                        "--admin",
                        &admins.join(","),
                    ])
                    .output()?;
                let masters = cluster.node(1)?.command(&["SENTINEL", "MASTERS"])?;
                ensure!(masters.array()?.is_empty(), "{removed:?}");
                Ok(())
            })
        },
    );
}

#[test]
fn one_command_returns_to_the_preferred_site() {
    scenario(
        "one_command_returns_to_the_preferred_site",
        options(),
        |cluster| {
            let first = cluster.master_port()?;
            let prefer =
                |cluster: &Cluster| exec(cluster, first, &["CONFIG", "SET", "replica-priority", "10"]);
            prefer(cluster)?;
            let (_, second) = cluster.fail_over(&[0, 1, 2], GROUP, TIMEOUT)?;
            cluster.return_as_replica(first, second, TIMEOUT)?;
            prefer(cluster)?;
            eventually(cluster, "topology", 0, "priority 10\n")?;
            eventually(cluster, "why", 0, "--preferred")?;
            let (_, page) = get(cluster.node(0)?.admin_port(), "/metrics")?;
            ensure!(page.contains(&format!(
                "sentinel_better_priority_available{{master=\"{GROUP}\"}} 1"
            )));
            ensure!(cluster.master_port()? == second, "nothing fails back by itself");
            expect(cluster, "failover NAME --preferred", 0, &first.to_string())?;
            eventually(cluster, "failover NAME --preferred", 0, "nothing to do")?;
            ensure!(cluster.master_port()? == first);
            Ok(())
        },
    );
}

#[test]
fn a_failover_is_posted_once_and_its_timeline_outlasts_a_restart() -> Result<()> {
    let mut options = options();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/notify-webhook.sh");
    options
        .settings
        .extra
        .push(format!("sentinel notification-script {GROUP} {script}"));
    let (mut cluster, webhook) = (Cluster::start(options)?, TcpListener::bind("127.0.0.1:0")?);
    webhook.set_nonblocking(true)?;
    for node in &cluster.nodes {
        std::fs::write(
            node.dir().join("webhook-url"),
            format!("http://{}/\r\n", webhook.local_addr()?),
        )?;
    }
    cluster.wait_ready()?;
    let (old, new) = cluster.fail_over(&[0, 1, 2], GROUP, TIMEOUT)?;
    write(&cluster, new, "after", 10)?;
    let (mut post, mut request) = (
        wait_for("the post", TIMEOUT, || Ok(webhook.accept()?.0))?,
        Vec::new(),
    );
    while !request.ends_with(b"}") {
        let mut byte = [0];
        post.read_exact(&mut byte)?;
        request.extend(byte);
    }
    post.write_all(b"HTTP/1.1 204 No Content\r\n\r\n")?;
    let request = String::from_utf8(request)?;
    let body: serde_json::Value = serde_json::from_str(request.rsplit("\r\n").next().context("no body")?)?;
    let fields = format!("outcome=done cause=odown from=127.0.0.1:{old} duration_ms=");
    ensure!(
        body["text"]
            .as_str()
            .is_some_and(|text| text.contains(&fields) && text.contains("loss_bytes=")),
        "{body}"
    );

    cluster.return_as_replica(old, new, TIMEOUT)?;
    let timeline =
        |cluster: &Cluster, node| Ok::<_, anyhow::Error>(run(cluster, node, "timeline NAME --epoch 1")?.text);
    eventually(&cluster, "timeline NAME", 0, "the old master becomes a replica")?;
    ensure!(webhook.accept().is_err(), "a second post");
    cluster.wait_ready()?;
    expect(&cluster, "failover NAME", 0, "")?;
    let before = timeline(&cluster, 0)?;
    ensure!(before.contains("the old master becomes a replica"), "{before}");
    cluster.nodes[1].kill()?;
    cluster.nodes[1].start()?;
    wait_for("both tell the same story", TIMEOUT, || {
        ensure!(timeline(&cluster, 1)? == before, "{before}");
        Ok(())
    })
}

#[test]
fn redis_sentinels_usual_rights_give_one_line_of_advice() {
    scenario(
        "redis_sentinels_usual_rights_give_one_line_of_advice",
        options(),
        |cluster| {
            let rules = "ACL SETUSER sentinel on >a-long-enough-password allchannels +multi +slaveof +ping +exec +subscribe +config|rewrite +role +publish +info \
                     +client|setname +client|kill +script|kill";
            for server in &cluster.servers {
                server.expect_ok(&rules.split(' ').collect::<Vec<_>>())?;
            }
            expect(
                cluster,
                "set NAME auth-user=sentinel auth-pass=a-long-enough-password",
                0,
                "Done",
            )?;
            eventually(cluster, "check --json", 3, "optional-rights")?;
            let report = run(cluster, 0, "check --json")?.text;
            ensure!(report.matches("optional-rights").count() == 1 && !report.contains("needs this command"));
            Ok(())
        },
    );
}

#[test]
fn a_loop_of_full_syncs_is_named_with_its_setting() {
    scenario(
        "a_loop_of_full_syncs_is_named_with_its_setting",
        options(),
        |cluster| {
            let master = cluster.master_port()?;
            exec(cluster, master, &["CONFIG", "SET", "repl-backlog-size", "16384"])?;
            exec(
                cluster,
                master,
                &["CONFIG", "SET", "client-output-buffer-limit", "replica 65536 0 0"],
            )?;
            write(cluster, master, "key", 10)?;
            exec(
                cluster,
                master,
                &["CONFIG", "SET", "rdb-key-save-delay", "200000"],
            )?;
            wait_for("why names the loop", TIMEOUT, || {
                exec(cluster, master, &["SET", "large", &"x".repeat(200_000)])?;
                expect(cluster, "why", 2, "client-output-buffer-limit")?;
                expect(cluster, "check", 2, "repeats its full sync")
            })
        },
    );
}

#[test]
fn a_port_that_is_another_sentinels_admin_port_is_explained() -> Result<()> {
    let (folder, taken) = (tempfile::tempdir()?, TcpListener::bind("127.0.0.1:0")?);
    let port = taken.local_addr()?.port();
    std::fs::write(
        folder.path().join("sentinel.conf"),
        format!("bind 127.0.0.1\nport {port}\n"),
    )?;
    let output = Command::new(Program::ours()?)
        .arg("sentinel.conf")
        .current_dir(folder.path())
        .output()?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(
        text.contains(&format!("has port {}", port - 1_000)) && text.contains("admin-port"),
        "{text}"
    );
    Ok(())
}

mod needs_root {
    use super::*;

    #[test]
    fn a_sentinel_that_rejoins_leaves_no_odown_open() -> Result<()> {
        let firewall = Firewall::enter()?;
        let mut cluster = Cluster::start_servers(options())?;
        for (index, node) in cluster.nodes.iter().enumerate() {
            node.write(&format!(
                "{}protected-mode no\nbind-source-addr 127.0.1.{}\nsentinel announce-ip 127.0.0.1\n",
                node.text()?,
                index + 1
            ))?;
        }
        for server in &cluster.servers {
            server.expect_ok(&["CONFIG", "SET", "protected-mode", "no"])?;
            server.expect_ok(&["CONFIG", "REWRITE"])?;
        }
        cluster.start_nodes(&[0, 1, 2])?;
        cluster.wait_ready()?;
        let (ports, mut events) = (cluster.sentinel_ports(), cluster.events()?);
        firewall.set(&[
            format!(
                "ip saddr 127.0.1.3 tcp dport {{ {}, {} }} drop",
                ports[0], ports[1]
            ),
            format!("ip saddr 127.0.1.1-127.0.1.2 tcp dport {} drop", ports[2]),
        ])?;
        let (old, new) = cluster.fail_over(&[0, 1], GROUP, TIMEOUT)?;
        cluster.wait_new_master(old, TIMEOUT)?;
        firewall.set(&[])?;
        cluster.return_as_replica(old, new, TIMEOUT)?;
        cluster.wait_ready()?;
        holds_for("no +odown is open", Duration::from_secs(2), || {
            let names = events
                .all()
                .iter()
                .filter(|event| event.node == 2)
                .map(|event| event.name.as_str());
            let names: Vec<&str> = names
                .filter(|name| ["+odown", "-odown", "+switch-master"].contains(name))
                .collect();
            ensure!(names.last().is_some_and(|last| *last != "+odown"), "{names:?}");
            Ok(())
        })
    }
}
