//! Tests that the writes of a partitioned master are set aside over TLS and a slow link.

use anyhow::{Result, ensure};
use integration::harness::firewall::Firewall;

use crate::conditions::{deployed, setup};

mod needs_root {
    use super::*;

    #[test]
    fn every_write_is_on_the_master_or_in_a_copy_at_a_round_trip_of_300_ms() -> Result<()> {
        let firewall = Firewall::enter()?;
        deployed(setup("rtt=300,tls")?, |d| {
            d.await_stable();
            let old = d.master()?;
            let (ip, cut) = (d.network.ip(old), [("saddr", "daddr"), ("daddr", "saddr")]);
            firewall.set(&cut.map(|(end, other)| format!("ip {end} {ip} ip {other} != 127.0.0.1 drop")))?;
            d.wait("it is replaced", || {
                ensure!(d.deployment.nodes[0].logged("+switch-master") > 0);
                Ok(())
            })?;
            firewall.set(&[])?;
            d.wait("its writes are set aside", || {
                ensure!(d.deployment.nodes[0].logged("+set-aside slave") > 0);
                Ok(())
            })?;
            d.await_stable();
            let lost = d.client.finish()?.lost(&mut d.connect(d.master()?)?)?;
            let saved = d
                .deployment
                .set_aside_numbers(vec![d.deployment.base().to_owned()])?;
            let missing = lost.iter().filter(|write| !saved.contains(&write.number)).count();
            ensure!(
                !lost.is_empty() && missing == 0,
                "{missing} of {} are in no copy",
                lost.len()
            );
            d.start_client();
            Ok(())
        })
    }
}
