//! Checks the admin API against its OpenAPI document: `schemathesis` generates thousands of valid and invalid requests
//! from `/v1/openapi.json` and validates the responses.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use integration::harness::cli::{TOKEN, options};
use integration::harness::client_runtime::{Runtime, python};
use integration::harness::http::get_json;
use integration::harness::{Cluster, scenario};

/// Requests for each operation.
const EXAMPLES: &str = "10";
/// 503 is a negative load balancer check, or a change refused for lack of a majority. 504 means that the outcome is unknown.
const CONFIG: &str = "[checks]\nnot_a_server_error.expected-statuses = [200, \"4xx\", 503, 504]\n";

fn openapi_url(cluster: &Cluster, node: usize) -> Result<String> {
    let port = cluster.node(node)?.admin_port();
    Ok(format!("http://127.0.0.1:{port}/v1/openapi.json"))
}

mod needs_python {
    use super::*;

    mod needs_idle_machine {
        use super::*;

        #[test]
        fn the_admin_api_matches_its_openapi_spec() {
            scenario("the_admin_api_matches_its_openapi_spec", options(), |cluster| {
                let (program, folder) = match python(&["schemathesis==4.32.5"])? {
                    Runtime::Ready(program, folder) => (program, folder),
                    Runtime::Absent(why) => anyhow::bail!("{why}"),
                };
                let document = get_json(cluster.node(0)?.admin_port(), "/v1/openapi.json")?;
                ensure!(document["openapi"] == "3.1.0", "document: {document}");
                let config = folder.join("schemathesis.toml");
                std::fs::write(&config, CONFIG).context("configuration")?;
                let run = |args: &[&str]| -> Result<()> {
                    let mut command = Command::new(&program);
                    command
                        .current_dir(&folder)
                        .args(["-m", "schemathesis.cli", "run"]);
                    command.args(["--max-examples", EXAMPLES, "--seed", "1", "--continue-on-failure"]);
                    // A well-formed request may still name something that does not exist.
                    command.args(["--exclude-checks", "positive_data_acceptance"]);
                    let output = command.args(args).output().context("schemathesis")?;
                    let text = String::from_utf8_lossy(&output.stdout);
                    ensure!(output.status.success(), "schemathesis {args:?}: {text}");
                    Ok(())
                };
                let url = openapi_url(cluster, 0)?;
                let token = format!("Authorization: Bearer {TOKEN}");
                run(&[&url])?;
                run(&[&url, "-H", &token])?;
                Ok(())
            });
        }
    }
}
