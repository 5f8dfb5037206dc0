//! Tests signing in, where reads need no token, where they need one, and behind a reverse proxy.

use integration::harness::cli::cli;
use integration::harness::ports::Port;
use integration::harness::process::Process;
use integration::harness::scenario::require;
use integration::harness::wait::wait_for;

use super::*;

/// Gives the first sentinel a reader's token, and returns it.
fn add_reader(cluster: &mut Cluster) -> Result<String> {
    let created: serde_json::Value =
        serde_json::from_str(&cli(cluster, 0, &["token", "reader", "viewer", "--json"], "")?.text)?;
    let node = cluster.node_mut(0)?;
    node.stop()?;
    node.write(&format!(
        "{}{}\n",
        node.text()?,
        created["line"].as_str().unwrap()
    ))?;
    node.start()?;
    Ok(created["token"].as_str().unwrap().to_owned())
}

fn expect_bad_tokens_explained(page: &mut Console) -> Result<()> {
    for (token, fault) in [
        ("wrong".to_owned(), "does not know that token"),
        (format!("“{TOKEN}”"), "U+201C"),
        (format!("Bearer {TOKEN}"), "Enter the token alone"),
    ] {
        page.enter_token(&token)?;
        page.expect("dialog[open] .notice", fault)?;
    }
    Ok(())
}

mod needs_chromium {
    use super::*;

    mod needs_idle_machine {
        use super::*;

        #[test]
        fn signing_in_explains_the_token_and_its_role() {
            let name = "signing_in_explains_the_token_and_its_role";
            scenario(name, options(), |cluster| {
                cluster.require_ours();
                let reader = add_reader(cluster)?;
                let page = &mut Console::on(cluster.node(0)?.admin_port())?;
                expect_bad_tokens_explained(page)?;
                page.photograph("sign-in")?;
                page.sign_in(&reader)?;
                page.expect("#access", "may only read")?;
                page.expect(".rights", "Actions need an operator's token")?;
                ensure!(page.value("document.querySelector('.orders, .acts')")?.is_null());
                Ok(())
            });
        }

        #[test]
        fn nothing_is_shown_without_a_token_where_reads_need_one() {
            let name = "nothing_is_shown_without_a_token_where_reads_need_one";
            scenario(name, options(), |cluster| {
                cluster.require_ours();
                let node = cluster.node_mut(0)?;
                node.stop()?;
                node.write(&format!("{}admin-bind 0.0.0.0\n", node.text()?))?;
                node.start()?;
                let page = &mut Console::on(node.admin_port())?;
                page.expect("#trouble", "requires a token")?;
                page.photograph("signed-out")?;
                expect_bad_tokens_explained(page)?;
                page.sign_in(TOKEN)?;
                page.expect("#verdict", "is healthy")?;
                page.activate("[data-do=sign-out]")?;
                page.expect("#trouble", "requires a token")?;
                ensure!(!page.text("html")?.contains(GROUP));
                Ok(())
            });
        }

        mod needs_haproxy {
            use super::*;

            #[test]
            fn it_works_under_a_prefix_of_a_reverse_proxy() {
                let name = "it_works_under_a_prefix_of_a_reverse_proxy";
                scenario(name, options(), |cluster| {
                    cluster.require_ours();
                    let (port, file) = (Port::reserve()?, cluster.base().join("haproxy.cfg"));
                    let (front, admin) = (address(port.number()), address(cluster.node(0)?.admin_port()));
                    let lines = [
                        "defaults\n mode http\n timeout connect 5s\n timeout client 30s\n timeout server 30s",
                        &format!("listen console\n bind {front}\n server sentinel {admin}"),
                        " http-request deny unless { path_beg /sentinel/ }\n http-request replace-path /sentinel(.*) \\1\n",
                    ];
                    std::fs::write(&file, lines.join("\n"))?;
                    let args = ["-db".to_owned(), "-f".to_owned(), file.display().to_string()];
                    let _proxy = Process::spawn(
                        "haproxy",
                        &require("haproxy"),
                        &args,
                        cluster.base(),
                        &file.with_extension("log"),
                    )?;
                    wait_for("the proxy listens", TIMEOUT, || {
                        get(port.number(), "/sentinel/healthz")
                    })?;
                    // The browser resolves this name to loopback, and the sentinel wants a token for it.
                    let page =
                        &mut Console::at(&format!("http://console.localhost:{}/sentinel/", port.number()))?;
                    page.expect("#trouble", "need a token")?;
                    page.sign_in(TOKEN)?;
                    page.activate("[data-do=pause]")?;
                    page.confirm("Pause")?;
                    page.result("Done: ")?;
                    page.expect(".badge", "paused")
                });
            }
        }
    }
}
