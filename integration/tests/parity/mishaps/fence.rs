//! Tests `fence-isolated-master` in partitions that leave the master with a sentinel, a proxy and clients.

use std::path::Path;

use integration::harness::Daemon;
use integration::harness::resp::Client;
use integration::harness::writer::Writer;

use super::*;

pub(super) const PROXY_PORT: u16 = 7_000;
pub(super) const PARTITION: Duration = Duration::from_secs(20);

/// Starts the site with this sentinel as its Raft leader. Sentinel 0 shares the master's host.
fn start(case: &mut Case, raft_leader: usize, is_ours: bool) -> Result<()> {
    case.site
        .add_line(raft_leader, &format!("sentinel myid {:040}", 1))?;
    for index in 0..3 {
        case.site
            .add_line(index, &format!("sentinel down-after-milliseconds {GROUP} 5000"))?;
        case.site.deployment.servers[index].expect_ok(&["CONFIG", "SET", "min-replicas-max-lag", "3"])?;
    }
    if !is_ours {
        case.site.start()?;
        return wait("the sentinels know each other", || {
            (0..3).try_for_each(|at| case.site.deployment.nodes[at].check_info(GROUP, "slaves=2,sentinels=3"))
        });
    }
    (0..3).try_for_each(|sentinel| {
        case.site
            .add_line(sentinel, &format!("sentinel fence-isolated-master {GROUP} yes"))
    })?;
    case.site.start()?;
    case.await_ready()?;
    case.await_why(0, "safeguards", "in-force")?;
    ensure!(case.raft_leader()? == raft_leader, "another sentinel leads");
    Ok(())
}

pub(super) fn start_proxy(case: &Case) -> Result<Daemon> {
    let program = Program::ours()?;
    let mut proxy = Daemon::prepare(
        "proxy",
        case.site.deployment.base(),
        &program,
        (&Hosts::ip(0), PROXY_PORT),
    )?;
    let mut args = ["proxy", GROUP, &PROXY_PORT.to_string(), "--sentinel"]
        .map(str::to_owned)
        .to_vec();
    let hosts = case.site.sentinels.iter().map(|sentinel| sentinel.host);
    args.extend(hosts.map(|host| format!("{}:{SENTINEL_PORT}", Hosts::ip(host))));
    proxy.launch_command(Path::new("nsenter"), &case.site.hosts.wrap(0, &program, &args))?;
    Ok(proxy)
}

/// Cuts the master off, and prints what its clients have lost. `is_port_only` leaves the sentinels connected to each other.
fn isolate(program: &Program, raft_leader: usize, is_port_only: bool) -> Result<()> {
    let mut case = Case {
        site: Site::new(PLAIN, program)?,
        state: StepState::default(),
    };
    let is_ours = program.is_ours();
    start(&mut case, raft_leader, is_ours)?;
    let _proxy = is_ours.then(|| start_proxy(&case)).transpose()?;
    let ports = [SERVER_PORT, PROXY_PORT]
        .into_iter()
        .take(1 + usize::from(is_ours));
    let write_to = |port| {
        Writer::through(
            move || Client::connect(port, Duration::from_secs(1)),
            Duration::from_millis(10),
            |_| Ok(true),
        )
    };
    let mut writers: Vec<Writer> = case.site.hosts.on(0, || Ok(ports.map(write_to).collect()))?;
    writers
        .iter()
        .try_for_each(|writer| writer.wait_more(50, TIMEOUT))?;

    let cut_at = now();
    for other in [1, 2] {
        match is_port_only {
            true => case.site.hosts.close_port(other, 0, SERVER_PORT, Block::Drop)?,
            false => case.site.hosts.cut(0, other)?,
        }
    }
    let refuses = || {
        contains(
            case.site.deployment.servers[0].command(&["SET", "key", "1"])?,
            "NOREPLICAS",
        )
    };
    // It may be demoted instead, if its sentinel learns of the failover.
    let takes_no_writes =
        || refuses().or_else(|_| contains(case.site.deployment.servers[0].role()?, "slave"));
    if is_ours {
        wait("the fence stops writes", refuses)?;
    }
    holds_for(
        "they stay stopped",
        PARTITION.saturating_sub(now() - cut_at),
        || if is_ours { takes_no_writes() } else { Ok(()) },
    )?;
    let written = writers
        .iter_mut()
        .map(Writer::finish)
        .collect::<Result<Vec<_>>>()?;

    case.apply(&Step::OpenPorts)?;
    let master = wait("one writable master remains", || {
        let master = case.site.named_by(1)?;
        case.site.deployment.wait_attached(master, 2)?;
        case.site.deployment.servers[master]
            .expect_ok(&["SET", "key", "2"])
            .map(|()| master)
    })?;
    ensure!(master != 0, "the isolated master was not replaced");
    for (written, way) in written.iter().zip(["directly", "through the proxy"]) {
        let lost = written.lost(&mut case.site.deployment.servers[master].client()?)?;
        let last = lost
            .last()
            .map(|write| write.at.saturating_duration_since(cut_at));
        println!(
            "ours: {is_ours}, Raft leader {raft_leader}, port only: {is_port_only}, {way}: {} writes lost, the last after {last:.1?}",
            lost.len()
        );
    }
    Ok(())
}

mod needs_root {
    use super::*;

    #[test]
    fn a_master_that_is_cut_off_with_the_raft_leader_stops_taking_writes() -> Result<()> {
        isolate(&Program::from_environment()?, 0, false)
    }

    #[test]
    fn a_master_that_is_cut_off_with_a_follower_stops_taking_writes() -> Result<()> {
        isolate(&Program::from_environment()?, 1, false)
    }

    #[test]
    fn a_master_whose_port_is_closed_stops_taking_writes_beside_the_raft_leader() -> Result<()> {
        isolate(&Program::from_environment()?, 0, true)
    }

    #[test]
    fn a_master_whose_port_is_closed_stops_taking_writes_beside_a_follower() -> Result<()> {
        isolate(&Program::from_environment()?, 1, true)
    }

    #[test]
    fn the_rightful_master_is_not_blocked_at_a_round_trip_of_300_ms() -> Result<()> {
        crate::conditions::deployed(crate::conditions::setup("rtt=300")?, |d| {
            (0..3).try_for_each(|server| d.exec(server, &["CONFIG", "SET", "min-replicas-max-lag", "3"]))?;
            wait("the option is accepted", || {
                d.network.ask(0, "SET", &["fence-isolated-master", "yes"])?.text()
            })?;
            let [master, first, second] = d.roles()?;
            wait("it is in force", || contains(d.http(0, "/v1/why")?.1, "in-force"))?;
            let mut client = d.connect(master)?;
            d.kill(first)?;
            holds_for("one replica is enough", Duration::from_secs(6), || {
                client.command(&["SET", "key", "1"])?.text().map(drop)
            })?;
            d.kill(second)?;
            let mut refusals = Vec::new();
            wait_for_every(Duration::from_millis(1), "it takes writes alone", TIMEOUT, || {
                let is_accepted = client.command(&["SET", "key", "1"])?.is_ok();
                refusals.extend((!is_accepted).then(now));
                ensure!(
                    is_accepted
                        && !client
                            .command(&["INFO", "replication"])?
                            .text()?
                            .contains("min_slaves"),
                    "not yet"
                );
                Ok(())
            })?;
            println!(
                "writes were refused for {:.1?}",
                refusals
                    .first()
                    .zip(refusals.last())
                    .map(|(first, last)| *last - *first)
            );
            [first, second]
                .into_iter()
                .try_for_each(|server| d.start_server(server))
        })
    }

    #[test]
    #[ignore = "prints what Redis Sentinel loses in the same partitions"]
    fn redis_sentinel_replaces_an_isolated_master() -> Result<()> {
        [false, true]
            .into_iter()
            .try_for_each(|is_port_only| isolate(&Program::Stock, 0, is_port_only))
    }
}
