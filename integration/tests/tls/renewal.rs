//! The proxy must reload its CA and password files without a restart, and certificate expiry must be exported as a metric.

use anyhow::{Result, ensure};
use integration::harness::http::get;
use integration::harness::ports::Port;
use integration::harness::proxy::Proxy;
use integration::harness::sentinel::GROUP;
use integration::harness::wait::wait_for;

use crate::certs::{Ca, replace};
use crate::world::{TIMEOUT, World};

/// rcgen's default expiry, 4096-01-01, as a Unix timestamp.
const END: &str = "67090118400";

#[test]
fn a_proxy_without_a_certificate_reloads_its_ca_and_its_password() -> Result<()> {
    let world = World::for_libraries();
    let server = world.redis("redis", Port::reserve()?, None)?;
    world.cli(&server, &["ACL", "SETUSER", "proxy", "on", ">old", "+@all", "&*"])?;
    let node = world.single_sentinel(
        "node",
        &format!("sentinel monitor {GROUP} 127.0.0.1 {} 1\n", server.port()),
    );
    let (bundle, password) = (world.path().join("bundle.pem"), world.path().join("password"));
    let old_ca = std::fs::read_to_string(&world.ca.file)?;
    replace(&bundle, &old_ca);
    replace(&password, "old\r\n");
    let options = format!(
        "--tls-servers --tls-sentinels --tls-ca-cert-file {} --user proxy --password-file {}",
        bundle.display(),
        password.display()
    );
    let proxy = Proxy::start(&[format!("127.0.0.1:{}", node.port())], &options)?;
    proxy.session()?;
    let sample = |certificate: &str| {
        format!("sentinel_certificate_expiry_timestamp_seconds{{certificate=\"{certificate}\"}} {END}")
    };
    proxy.await_page("/metrics", 200, &sample("ca"))?;
    wait_for("the sentinel reports both dates", TIMEOUT, || {
        let page = get(node.admin_port(), "/metrics")?.1;
        ensure!(
            page.contains(&sample("server")) && page.contains(&sample("ca")),
            "{page}"
        );
        Ok(())
    })?;

    world.cli(&server, &["ACL", "SETUSER", "proxy", "resetpass", ">new"])?;
    proxy.await_metric("login_ok 0")?;
    replace(&password, "new\n");
    proxy.await_metric("login_ok 1")?;

    let ca = Ca::new(world.path(), "second-ca");
    let pair = ca.issue(world.path(), "second");
    let (cert, key) = (pair.cert.display().to_string(), pair.key.display().to_string());
    ensure!(
        world.cli(
            &server,
            &["CONFIG", "SET", "tls-cert-file", &cert, "tls-key-file", &key]
        )? == "OK"
    );
    proxy.await_metric("login_ok 0")?;
    replace(&bundle, &(old_ca + &std::fs::read_to_string(&ca.file)?));
    proxy.await_metric("login_ok 1")?;
    ensure!(proxy.log().contains("TLS handshake failed"), "{}", proxy.log());
    proxy.session().map(drop)
}
