//! Tests peer connections under `tls-replication yes`, where a verified certificate replaces the password.

use std::path::Path;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa};
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::clock::SharedClock;
use crate::config::{AuthClients, TlsConfig};
use crate::net::outgoing::Outgoing;
use crate::net::stream::Stream;
use crate::tls::Tls;

type Issuer = CertifiedIssuer<'static, rcgen::KeyPair>;

fn ca() -> Issuer {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, rcgen::KeyPair::generate().unwrap()).unwrap()
}

/// The certificate and TLS configuration of one node.
fn tls(folder: &Path, name: &str, issuer: &Issuer, auth_clients: AuthClients) -> Tls {
    let key = rcgen::KeyPair::generate().unwrap();
    let params = CertificateParams::new(vec![format!("{name}.invalid")]).unwrap();
    let cert = params.signed_by(&key, issuer).unwrap();
    let write = |ending: &str, text: String| {
        let path = folder.join(format!("{name}.{ending}"));
        std::fs::write(&path, text).unwrap();
        Some(path)
    };
    let mut config = TlsConfig {
        port: 1,
        replication: true,
        auth_clients,
        ..TlsConfig::default()
    };
    config.server.cert_file = write("crt", cert.pem());
    config.server.key_file = write("key", key.serialize_pem());
    config.ca_file = write("ca", issuer.pem());
    let clock: SharedClock = Arc::new(SystemClock::start());
    Tls::load(&config, &clock).unwrap().unwrap()
}

async fn serve_tls_port(listener: TcpListener, tls: Tls, acceptor: Peers) {
    while let Ok((stream, _)) = listener.accept().await {
        let accept = TlsAcceptor::from(tls.server().load_full()).accept(stream);
        let acceptor = acceptor.clone();
        tokio::spawn(async move {
            if let Ok(stream) = accept.await {
                upgrade(Stream::Tls(Box::new(stream.into())), acceptor).await;
            }
        });
    }
}

fn start_in_tls(n: u8, tls: Tls, proves: bool, listener: TcpListener) -> Stack {
    let mut settings = settings(n, listener.local_addr().unwrap().port());
    settings.outgoing = Outgoing::new(None, tls.client());
    settings.tls_authenticates = proves;
    let stack = start_without_listener(n, settings);
    stack.peers.set_statement(Arc::new(statement(n, 0)));
    let accept_task = tokio::spawn(serve_tls_port(listener, tls, stack.peers.clone()));
    replace_accept_task(stack, accept_task)
}

#[tokio::test]
async fn certificates_of_both_sides_stand_for_a_secret() {
    let (mut sockets, addresses) = listeners(2).await;
    let (folder, issuer) = (tempfile::tempdir().unwrap(), ca());
    let tls = |name: &str| tls(folder.path(), name, &issuer, AuthClients::Required);
    let one = start_in_tls(1, tls("one"), true, sockets.remove(0));
    let two = start_in_tls(2, tls("two"), true, sockets.remove(0));
    two.dial(&addresses);
    wait_for("both met", || one.is_connected(2) && two.is_connected(1)).await;
    assert!(one.last_connected(2).unwrap().has_secret && two.last_connected(1).unwrap().has_secret);
    wait_for("our own address in TLS", || {
        two.dial_result(&addresses[1]) == Some(DialResult::Myself)
    })
    .await;
}

#[tokio::test]
async fn where_clients_show_no_certificate_tls_proves_nothing() {
    let (mut sockets, addresses) = listeners(2).await;
    let (folder, issuer) = (tempfile::tempdir().unwrap(), ca());
    let one = tls(folder.path(), "one", &issuer, AuthClients::No);
    let two = tls(folder.path(), "two", &issuer, AuthClients::No);
    let one = start_in_tls(1, one, false, sockets.remove(0));
    let two = start_in_tls(2, two, true, sockets.remove(0));
    one.dial(&addresses[1..]);
    wait_for("both met", || one.is_connected(2) && two.is_connected(1)).await;
    assert!(!one.last_connected(2).unwrap().has_secret && !two.last_connected(1).unwrap().has_secret);
}

#[tokio::test]
async fn a_certificate_of_another_ca_and_plain_text_are_refused() {
    let (mut sockets, addresses) = listeners(3).await;
    let folder = tempfile::tempdir().unwrap();
    let (ours, theirs) = (ca(), ca());
    let tls = |name: &str, issuer| tls(folder.path(), name, issuer, AuthClients::Required);
    let one = start_in_tls(1, tls("one", &ours), true, sockets.remove(0));
    let two = start_in_tls(2, tls("two", &theirs), true, sockets.remove(0));
    let plain = start(3, settings(3, addresses[2].port), 0, sockets.remove(0));
    two.dial(&addresses[..1]);
    plain.dial(&addresses[..1]);
    wait_for("the stranger's TLS fails", || {
        two.dial_error(&addresses[0]).contains("TLS handshake failed")
    })
    .await;
    wait_for("plain text is told", || {
        plain.dial_error(&addresses[0]).contains("that port uses TLS")
    })
    .await;
    assert!(one.events.borrow().connected.is_empty());
}
