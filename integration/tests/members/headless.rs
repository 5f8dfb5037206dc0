//! Tests a `sentinel peer` name that resolves to all sentinels, including the node itself, like a Kubernetes headless service.

use anyhow::{Result, ensure};
use integration::harness::Deployment;
use integration::harness::cases::run_case;
use integration::harness::daemon::Daemon;
use integration::harness::names::PrivateNames;
use integration::harness::redis::Access;
use integration::harness::sentinel::Program;
use integration::harness::time::now;
use integration::harness::wait::wait_for;

use super::files::{NAME, RECOVERY_TIMEOUT, TIMEOUT};

const TEST: &str = "headless::one_name_for_all_sentinels";
const HOSTS: &str = "127.0.0.1 sentinels\n127.0.0.2 sentinels\n127.0.0.3 sentinels\n";

fn one_name(world: &mut Deployment) -> Result<()> {
    let names = PrivateNames::new(world.base())?;
    names.set_hosts(HOSTS)?;
    let master = world.group(Access::Open, 2)?;
    let master = world.servers[master].port();
    let port = world.port()?;
    for index in 0..3 {
        let ip = format!("127.0.0.{}", index + 1);
        let node = Daemon::prepare(
            &format!("sentinel-{index}"),
            world.base(),
            &Program::ours()?,
            (&ip, port),
        )?;
        let node = node.with_args(&["--admin-port", "0"]).with_names(Some(&names));
        node.write(&format!(
            "port {port}\nbind {ip}\ndir {}\nlogfile process.log\nsentinel resolve-hostnames yes\n\
             sentinel monitor {NAME} 127.0.0.1 {master} 2\nsentinel down-after-milliseconds {NAME} 1000\n\
             sentinel announce-ip {ip}\nsentinel peer sentinels {port}\n",
            node.dir().display()
        ))?;
        world.nodes.push(node);
    }
    let nodes = [0, 1, 2];
    world.start_nodes(&nodes)?;
    let took = world.wait_enabled(&nodes, NAME, now(), RECOVERY_TIMEOUT)?;
    println!("acting {:.1} s after the last start", took.as_secs_f64());
    world.wait_info(&nodes, NAME, "status=ok,slaves=2,sentinels=3", TIMEOUT)?;
    for node in nodes {
        wait_for(
            "each of the addresses is a peer, the own one is not",
            TIMEOUT,
            || {
                let listed = world.nodes[node].addresses("SENTINELS", NAME)?;
                let others = nodes.iter().filter(|other| **other != node);
                let wanted: Vec<String> = others
                    .map(|other| format!("127.0.0.{}:{port}", other + 1))
                    .collect();
                ensure!(
                    listed == wanted,
                    "node {node} has the peers {listed:?}, not {wanted:?}"
                );
                let members = world.nodes[node].members()?;
                ensure!(members.members.len() == 3, "{members:?}");
                Ok(())
            },
        )?;
    }
    Ok(())
}

mod needs_root {
    use super::*;

    #[test]
    fn one_name_for_all_sentinels() {
        run_case(TEST, &one_name);
    }
}
