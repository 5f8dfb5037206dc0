//! Tests peer authentication with passwords and ACL users.

use super::*;
use crate::acl::{Acl, AclSettings};
use crate::client_table::Clients;
use crate::config::Config;

fn with_pass(n: u8, port: u16, user: Option<&str>, pass: Option<&str>) -> PeerSettings {
    let own = |text: Option<&str>| text.map(str::to_owned);
    let mut settings = settings(n, port);
    settings.secret = PeerSecret::new(own(user), own(pass), None);
    settings
}

#[tokio::test]
async fn without_a_secret_peers_connect_unauthenticated() {
    let (one, two, _) = start_two(0, 0).await;
    assert!(!one.last_connected(2).unwrap().has_secret);
    assert!(!two.last_connected(1).unwrap().has_secret);
}

#[tokio::test]
async fn a_configured_secret_is_required_and_authenticates_both_sides() {
    let (mut sockets, addresses) = listeners(4).await;
    let mut start = |n: u8, pass: Option<&str>| {
        let port = addresses[usize::from(n) - 1].port;
        let stack = start(n, with_pass(n, port, None, pass), 0, sockets.remove(0));
        stack.dial(&addresses[..1]);
        stack
    };
    let one = start(1, Some("right"));
    let two = start(2, Some("right"));
    let wrong = start(3, Some("wrong"));
    let none = start(4, None);
    wait_for("the right one gets in", || {
        one.is_connected(2) && two.is_connected(1)
    })
    .await;
    assert!(one.last_connected(2).unwrap().has_secret);
    assert!(
        two.last_connected(1).unwrap().has_secret,
        "the acceptor proves it too"
    );
    wait_for("the wrong one is told", || {
        wrong.dial_error(&addresses[0]).contains("WRONGPASS")
    })
    .await;
    wait_for("the one without is told", || {
        none.dial_error(&addresses[0]).contains("NOAUTH")
    })
    .await;
    assert!(
        none.dial_error(&addresses[0])
            .contains("set the same requirepass")
    );
    assert!(one.last_connected(3).is_none() && one.last_connected(4).is_none());
}

#[tokio::test]
async fn only_users_with_the_peer_permission_are_accepted() {
    let (mut sockets, addresses) = listeners(7).await;
    let mut config = Config::new();
    for (name, rules) in [
        ("default", "on >clients +@all"),
        ("sentinels", "on >p +sentinel|peer"),
        ("voters", "on >v +sentinel|is-master-down-by-addr"),
        ("monitoring", "on >m +sentinel -sentinel|peer -sentinel|set"),
        ("open", "on nopass +@all"),
    ] {
        let rules: Vec<&str> = rules.split(' ').collect();
        let users = &mut config.acl.users;
        users
            .declare(name.as_bytes(), &rules, &crate::config::policy(false))
            .unwrap();
    }
    config.acl.declares_default = true;
    let users = AclSettings::from_config(&config);
    let clock = Arc::new(SystemClock::start());
    let one = start(1, settings(1, addresses[0].port), 0, sockets.remove(0));
    one.peers.set_acl(Acl::start(users, Clients::start(), clock));
    let mut others = Vec::new();
    for (n, user, pass) in [
        (2, Some("sentinels"), Some("p")),
        (3, Some("voters"), Some("v")),
        (4, Some("monitoring"), Some("m")),
        (5, Some("open"), Some("x")),
        (6, None, None),
        (7, None, Some("clients")),
    ] {
        let port = addresses[usize::from(n) - 1].port;
        let stack = start(n, with_pass(n, port, user, pass), 0, sockets.remove(0));
        stack.dial(&addresses[..1]);
        others.push(stack);
    }
    for n in [2, 7] {
        wait_for("who may be a peer gets in", || one.is_connected(n)).await;
        assert!(one.last_connected(n).unwrap().has_secret);
    }
    for (at, text) in [
        (1, "WRONGPASS"),
        (2, "WRONGPASS"),
        (3, "WRONGPASS"),
        (4, "NOAUTH"),
    ] {
        wait_for("the others are told", || {
            others[at].dial_error(&addresses[0]).contains(text)
        })
        .await;
    }
    for n in 3..=6 {
        assert!(one.last_connected(n).is_none(), "{n}");
    }
}

/// The listener ends TLS on both sides with a key of its own, and passes the logins on.
#[tokio::test]
async fn a_relayed_login_proves_nothing() {
    use super::super::accept::ASKS_FOR_TLS;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    let (mut sockets, addresses) = listeners(3).await;
    let one = start(
        1,
        with_pass(1, addresses[0].port, None, Some("p")),
        0,
        sockets.remove(0),
    );
    let two = start(
        2,
        with_pass(2, addresses[1].port, None, Some("p")),
        0,
        sockets.remove(0),
    );
    two.dial(&addresses[2..]);
    let (mut near, _) = sockets[0].accept().await.unwrap();
    let mut far = tokio::net::TcpStream::connect(addresses[0].socket_addr().unwrap())
        .await
        .unwrap();
    let mut request = Vec::new();
    while !request.ends_with(format!("{ASKS_FOR_TLS}\r\n").as_bytes()) {
        request.push(near.read_u8().await.unwrap());
    }
    far.write_all(&request).await.unwrap();
    let mut reply = [0; 6];
    far.read_exact(&mut reply).await.unwrap();
    near.write_all(&reply).await.unwrap();
    let tunnels = key_pair(3).tunnels;
    let (mut near, _) = tunnels.accept(near.into()).await.unwrap();
    let (mut far, _) = tunnels.connect(far.into()).await.unwrap();
    tokio::spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
    wait_for("the login is refused", || {
        two.dial_error(&addresses[2]).contains("WRONGPASS")
    })
    .await;
    assert!(one.last_connected(3).is_none() && one.last_connected(2).is_none());
}
