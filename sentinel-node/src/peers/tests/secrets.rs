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
async fn a_configured_secret_is_required_and_authenticates_the_dialer() {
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
        !two.last_connected(1).unwrap().has_secret,
        "who was only dialed has presented nothing"
    );
    one.dial(&addresses[1..2]);
    wait_for("both dialed", || two.last_connected(1).unwrap().has_secret).await;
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
