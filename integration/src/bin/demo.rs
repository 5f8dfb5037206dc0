//! Implements `make demo`. It starts a deployment, kills the master, shows the failover and restarts the old master. Then it runs
//! a planned failover while a plain client writes through the proxy. Exits with 0 only if every check passes.

use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use integration::harness::cluster::{Cluster, ClusterOptions};
use integration::harness::events::{Event, Events};
use integration::harness::http::get_json;
use integration::harness::proxy::Proxy;
use integration::harness::resp::Value;
use integration::harness::sentinel::GROUP;
use integration::harness::time::{ms_between, now, pause_ms};
use integration::harness::wait::wait_for;
use integration::harness::watch;
use integration::harness::writer::Writer;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Colours the output if stdout is a terminal.
struct Paint {
    on: bool,
}

impl Paint {
    fn code(&self, code: &str, text: &str) -> String {
        if self.on {
            format!("\x1b[{code}m{text}\x1b[0m")
        } else {
            text.to_owned()
        }
    }

    fn title(&self, text: &str) {
        println!("\n{}", self.code("1;36", &format!("== {text}")));
    }

    fn good(&self, text: &str) {
        println!("   {} {text}", self.code("32", "ok"));
    }
}

fn main() -> ExitCode {
    let paint = Paint {
        on: std::io::stdout().is_terminal(),
    };
    match run(&paint) {
        Ok(()) => {
            println!(
                "\n{}",
                paint.code("1;32", "The demonstration is complete: everything held.")
            );
            ExitCode::SUCCESS
        }
        Err(reason) => {
            println!("\n{} {reason:#}", paint.code("1;31", "FAILED:"));
            ExitCode::FAILURE
        }
    }
}

fn run(paint: &Paint) -> Result<()> {
    paint.title("One Redis master, two replicas, three sentinel nodes");
    let mut options = ClusterOptions::down_after(30_000);
    options.settings.crash_down_after_ms = 100;
    let mut cluster = Cluster::start(options)?;
    let outcome = cluster
        .wait_ready()
        .and_then(|()| demonstrate(paint, &mut cluster));
    if outcome.is_err() {
        println!("{}", cluster.tails(40));
    }
    outcome
}

fn demonstrate(paint: &Paint, cluster: &mut Cluster) -> Result<()> {
    show_state(paint, cluster)?;
    let old = cluster.master_port()?;

    paint.title("A client writes every 5 ms to the master that the nodes name");
    let writer = Writer::start(cluster.sentinel_ports(), Duration::from_millis(5), None);
    writer.wait_more(100, TIMEOUT)?;
    paint.good(&format!("{} writes acknowledged", writer.acknowledged()));

    paint.title(&format!(
        "kill -9 of the master at port {old} (down-after 30 s, crash-down-after 100 ms)"
    ));
    let mut events = cluster.events()?;
    replicas_acknowledge(cluster, old)?;
    let killed = now();
    cluster.server_at_mut(old)?.process()?.kill9()?;
    let new = show_failover(paint, cluster, &mut events, killed, old)?;

    paint.title("After the failover");
    writer.wait_more(20, TIMEOUT)?;
    paint.good("the client writes again, to the new master");
    check_counts(paint, cluster, &mut events)?;
    wait_for("the other replica follows the new master", TIMEOUT, || {
        cluster_attached(cluster, new)
    })?;
    paint.good("the other replica follows the new master");

    paint.title(&format!(
        "The old master at port {old} comes back, still believing that it is the master"
    ));
    let watch = watch::demotion(old, None);
    cluster.server_at_mut(old)?.restart()?;
    let demotion = watch.wait("the old master is a replica", TIMEOUT)?;
    let contact = ms_between(demotion.first_contact, demotion.role_slave);
    let answer = ms_between(demotion.first_answer, demotion.role_slave);
    paint.good(&format!(
        "demoted {contact:.1} ms after a node first reached it, {answer:.1} ms after its first answer"
    ));
    cluster.wait_attached()?;
    let written = writer.stop()?;
    let gone = written.missing(new, None)?;
    paint.good(&format!(
        "{} writes acknowledged in all, longest gap {:.0} ms",
        written.acknowledged.len(),
        written.longest_gap().as_secs_f64() * 1000.0,
    ));
    check_loss(paint, cluster, gone.len())?;
    ensure!(cluster.master_port()? == new, "the master has changed once more");
    switch_over(paint, cluster, new)
}

/// Shows a planned failover with a client that has no Sentinel support, reconnection or retries.
fn switch_over(paint: &Paint, cluster: &mut Cluster, old: u16) -> Result<()> {
    paint.title("A planned failover, under a plain client that sends INCR through the proxy");
    cluster.wait_ready()?;
    let sentinels: Vec<String> = cluster
        .sentinel_ports()
        .iter()
        .map(|port| format!("127.0.0.1:{port}"))
        .collect();
    let proxy = Proxy::start(&sentinels, "")?;
    proxy.await_hold_polling(cluster.node(0)?, 1)?;
    let (mut client, mut sent, mut errors) = (proxy.session()?, 0, 0);
    // `after` counts the requests since sentinel 0 named the new master.
    let (began, mut last, mut longest, mut after) = (now(), now(), 0.0_f64, 0);
    let mut operator = cluster.node(0)?.client()?;
    while after < 100 {
        ensure!(
            now().saturating_duration_since(began) < TIMEOUT,
            "the master has not changed"
        );
        if sent == 100 {
            operator.send(&["SENTINEL", "FAILOVER", GROUP])?;
        }
        sent += 1;
        errors += usize::from(client.command(&["INCR", "demo:counter"]).ok() != Some(Value::Int(sent)));
        longest = longest.max(ms_between(std::mem::replace(&mut last, now()), last));
        after += usize::from(sent > 100 && cluster.node(0)?.master_port()? != old);
        pause_ms(1);
    }
    let new = cluster.wait_new_master(old, TIMEOUT)?;
    let counted = cluster.server_at(new)?.ask(&["GET", "demo:counter"])?;
    let measured = format!(
        "{sent} INCRs on one connection, {errors} errors, longest pause {longest:.0} ms; the new master at port {new} counts {counted}"
    );
    ensure!(errors == 0 && counted == sent.to_string(), "{measured}");
    paint.good(&measured);
    Ok(())
}

fn show_state(paint: &Paint, cluster: &mut Cluster) -> Result<()> {
    let master = cluster.master_port()?;
    for server in &mut cluster.servers {
        let role = if server.is_running() {
            server.role()?
        } else {
            String::from("down")
        };
        let offset = server.info("replication").ok();
        let offset = offset
            .and_then(|info| info.get("master_repl_offset").cloned())
            .unwrap_or_default();
        let shown = if server.port() == master {
            paint.code("1;32", &role)
        } else {
            role
        };
        println!(
            "   {:<11} 127.0.0.1:{}  {shown}, offset {offset}",
            server.name(),
            server.port()
        );
    }
    for index in 0..cluster.nodes.len() {
        let node = cluster.node(index)?;
        let raft = if cluster.is_ours() {
            let status = node.raft_status()?;
            let field = |name: &str| status.get(name).cloned().unwrap_or_default();
            format!(
                "Raft {}, term {}, applied {}",
                field("role"),
                field("term"),
                field("applied")
            )
        } else {
            String::from("redis-sentinel")
        };
        println!(
            "   sentinel-{index}  127.0.0.1:{}  {raft}; names port {}",
            node.port(),
            node.master_port()?
        );
    }
    Ok(())
}

/// Prints the main events, each once, until every node names the new master and the failover has ended.
fn show_failover(
    paint: &Paint,
    cluster: &mut Cluster,
    events: &mut Events,
    killed: Instant,
    old: u16,
) -> Result<u16> {
    let watches: Vec<_> = cluster
        .sentinel_ports()
        .into_iter()
        .map(|port| watch::new_address(port, old))
        .collect();
    let mut shown = 0;
    let done = |event: &Event| event.name == "+failover-end";
    while events.first(done).is_none() {
        ensure!(
            now().saturating_duration_since(killed) < TIMEOUT,
            "the failover has not ended"
        );
        shown = print_events(paint, events, killed, shown);
        pause_ms(5);
    }
    print_events(paint, events, killed, shown);
    let mut named = None;
    for (node, watch) in watches.into_iter().enumerate() {
        let (at, port) = watch.wait("every node names the new master", TIMEOUT)?;
        ensure!(
            *named.get_or_insert(port) == port,
            "nodes disagree: {named:?} and {port}"
        );
        paint.good(&format!(
            "node {node} names port {port} after {:.1} ms",
            ms_between(killed, at)
        ));
    }
    let new = named.context("no nodes")?;
    ensure!(
        cluster.server_at(new)?.role()? == "master",
        "the named server is not a master"
    );
    show_timeline(paint, events, killed);
    Ok(new)
}

/// Prints the main events from index `from` on, with times since `zero`. Returns the next call's `from`.
fn print_events(paint: &Paint, events: &mut Events, zero: Instant, from: usize) -> usize {
    let all = events.all();
    let is_first =
        |(at, event): &(usize, &Event)| all[..*at].iter().all(|earlier| earlier.name != event.name);
    for (_, event) in all.iter().enumerate().skip(from).filter(is_first) {
        let name = match event.name.as_str() {
            "+sdown" | "+odown" => paint.code("31", &event.name),
            "+switch-master" | "+promoted-slave" | "+failover-end" => paint.code("1;32", &event.name),
            "+elected-leader" | "+selected-slave" | "+slave-reconf-done" => event.name.clone(),
            _ => continue,
        };
        println!(
            "   {:>8.1} ms  node {}  {name} {}",
            ms_between(zero, event.at),
            event.node,
            paint.code("2", event.payload.split(" @ ").next().unwrap_or_default())
        );
    }
    all.len()
}

fn show_timeline(paint: &Paint, events: &mut Events, killed: Instant) {
    let mut at = |name: &str| events.first(|event| event.name == name).map(|event| event.at);
    let (Some(odown), Some(switched)) = (at("+odown"), at("+switch-master")) else {
        return;
    };
    println!(
        "   {}",
        paint.code(
            "1",
            &format!(
                "detected after {:.1} ms, switched {:.1} ms later",
                ms_between(killed, odown),
                ms_between(odown, switched)
            )
        )
    );
}

fn check_counts(paint: &Paint, cluster: &mut Cluster, events: &mut Events) -> Result<()> {
    for node in cluster.running() {
        events.wait(&format!("+switch-master of node {node}"), TIMEOUT, |event| {
            event.node == node && event.name == "+switch-master"
        })?;
        let count = events.count_at(node, "+switch-master");
        ensure!(count == 1, "node {node} published +switch-master {count} times");
        let line = cluster.node(node)?.info_line()?;
        ensure!(
            line.starts_with(&format!("name={GROUP},status=ok,")),
            "node {node}: {line}"
        );
    }
    paint.good("every node published +switch-master exactly once, and calls the group ok");
    Ok(())
}

/// Waits until both replicas have all writes so far. Unreplicated writes are lost under any sentinel, and a busy machine can
/// lag by a second, which would distract from the failover.
fn replicas_acknowledge(cluster: &Cluster, master: u16) -> Result<()> {
    let mut client = cluster.server_at(master)?.client()?;
    // WAIT covers only writes made on the same connection.
    ensure!(client.command(&["SET", "demo:last", "write"])?.is_ok());
    let count = client.command(&["WAIT", "2", "10000"])?;
    ensure!(
        matches!(count, Value::Int(2)),
        "replicas that acknowledge: {count:?}"
    );
    Ok(())
}

/// Compares the loss bound in the failover history with the writes that are actually missing.
fn check_loss(paint: &Paint, cluster: &Cluster, missing: usize) -> Result<()> {
    let path = format!("/v1/masters/{GROUP}");
    let master = get_json(cluster.node(0)?.admin_port(), &path)?;
    let history = master.get("history").and_then(|h| h.as_array());
    let closed = history
        .and_then(|h| h.last())
        .context("no failover in the history")?;
    let counted = closed.get("loss_bound_bytes").and_then(serde_json::Value::as_u64);
    let bound = counted.map_or_else(
        || "unknown".to_owned(),
        |bytes| format!("an estimated {bytes} bytes"),
    );
    ensure!(
        missing == 0 || counted != Some(0),
        "{missing} acknowledged writes are missing, and the log says that none are"
    );
    paint.good(&format!(
        "{missing} acknowledged writes are missing; the log says: {bound}"
    ));
    Ok(())
}

fn cluster_attached(cluster: &Cluster, new: u16) -> Result<()> {
    let info = cluster.server_at(new)?.info("replication")?;
    let count = info.get("connected_slaves").cloned().unwrap_or_default();
    ensure!(count == "1", "{count} replicas are connected");
    Ok(())
}
