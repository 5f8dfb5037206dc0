//! Failovers work with passwords and with TLS.

use integration::harness::data::wait_keys;
use integration::harness::redis::Access;
use integration::harness::sentinel::GROUP;

use crate::{KEYS, TIMEOUT, options, with_group};

#[test]
fn a_master_is_replaced_when_servers_and_sentinels_have_passwords() {
    let mut options = options();
    (options.access, options.settings.password) = (Access::Acl, Some("secret".to_owned()));
    with_group(options, |cluster, _| {
        let (_, new) = cluster.fail_over(&[0, 1, 2], GROUP, TIMEOUT)?;
        wait_keys(cluster, new, KEYS)
    });
}

mod needs_tls {
    use anyhow::{Result, ensure};
    use integration::harness::sentinel::Program;
    use integration::parity::topology::Topology;
    use integration::parity::{Persistence, Setup};

    #[test]
    fn a_master_is_replaced_when_all_links_use_tls() -> Result<()> {
        let setup = Setup {
            server: None,
            persistence: Persistence::Aof,
            has_names: false,
            down_after_ms: Some(3_000),
            has_crash_detection: true,
            conditions: "tls".parse()?,
            chart: None,
        };
        let mut group = Topology::start(setup, &Program::from_environment()?)?;
        group.await_voters()?;
        let old = group.master()?;
        group.kill(old)?;
        ensure!(group.await_failover(old), "{}", group.logs());
        group.await_stable();
        ensure!(
            !group.is_stuck && group.writable_masters() == 1,
            "{}",
            group.logs()
        );
        Ok(())
    }
}
