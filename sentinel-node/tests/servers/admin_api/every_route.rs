//! Calls every operation in the OpenAPI document with a valid request, no token, an insufficient role and invalid input.

use super::*;

/// Roles and their tokens, from least to most privileged.
const ROLES: [(&str, &str); 3] = [("reader", "look"), ("operator", "steer"), ("admin", "t0ken")];

fn bearer(token: &str) -> String {
    format!("Authorization: Bearer {token}\r\n")
}

/// Builds a well-formed request for the given master and sentinel ID.
fn request(method: &str, path: &str, (master, myid): (&str, &str)) -> String {
    let server = if path.starts_with("/replica") {
        at(6380)
    } else {
        at(6379)
    };
    let query = match path.rsplit('/').next().unwrap() {
        "boot-role" | "drain" | "add-replica" | "declare-destroyed" => "server=127.0.0.1:6380",
        "downtime" => "server=127.0.0.1:6380&seconds=5",
        "options" => "quorum=1",
        "rollback" => "before=1",
        _ => "",
    };
    let path = path.replace("{name}", master).replace("{master}", master);
    let path = path
        .replace("{myid}", myid)
        .replace("{number}", "1")
        .replace("{server}", &server.to_string());
    format!("{} {path}?{query}", method.to_uppercase())
}

/// Builds variants of `good` with each parameter invalid in turn, and one with an unsupported method.
fn invalid_variants(method: &str, path: &str, operation: &Value, good: &str) -> Vec<String> {
    let (start, query) = good.split_once('?').unwrap();
    let parameters = operation["parameters"].as_array().unwrap().iter();
    let has_form = |p: &&Value| p["schema"]["type"] != "string" || p["schema"]["pattern"].is_string();
    let each = parameters
        .filter(|p| p["in"] == "query")
        .filter(has_form)
        .map(|parameter| {
            let name = parameter["name"].as_str().unwrap();
            let others: Vec<&str> = query.split('&').filter(|pair| !pair.starts_with(name)).collect();
            format!("{start}?{name}=nonsense&{}", others.join("&"))
        });
    let unknown = path
        .contains('{')
        .then(|| request(method, path, ("nobody", "nobody")));
    each.chain(unknown)
        .chain([request("delete", path, ("m", "m"))])
        .collect()
}

async fn assert_refused(address: SocketAddr, request: &str, headers: &str, statuses: &[u16]) {
    let (status, body) = http(address, request, headers).await;
    assert!(statuses.contains(&status), "{request} {headers}: {status} {body}");
    let problem: Value = serde_json::from_str(&body).unwrap_or_default();
    assert!(problem["remedy"].is_string(), "{request}: {body}");
}

#[tokio::test]
async fn every_route_enforces_its_role_and_validates_input() {
    let mut server = start(|_| {});
    server.view.state.store(state(2, 6379));
    let document = json(serve(&server, None).await, "/v1/openapi.json").await;
    let address = serve_as_if_on(&server, Some("t0ken"), "0.0.0.0").await;
    let mut unanswered = Vec::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        let (method, operation) = methods.as_object().unwrap().iter().next().unwrap();
        let good = request(method, path, ("m", &"02".repeat(20)));
        let needs = operation["description"].as_str().unwrap_or("reader");
        let least = ROLES.iter().position(|(role, _)| needs.contains(role)).unwrap();
        if operation["security"] != serde_json::json!([]) {
            assert_refused(address, &good, "", &[401]).await;
            assert_refused(address, &good, &bearer("guess"), &[401]).await;
        }
        for (_, lesser) in &ROLES[..least] {
            assert_refused(address, &good, &bearer(lesser), &[403]).await;
        }
        let auth = bearer(ROLES[least].1);
        for bad in invalid_variants(method, path, operation, &good) {
            assert_refused(address, &bad, &auth, &[400, 404, 405]).await;
        }
        assert!(
            server.writes.try_recv().is_err(),
            "{good}: a refused request wrote"
        );
        let (status, body) = http(address, &good, &auth).await;
        assert!(![401, 403].contains(&status), "{good}: {body}");
        unanswered.extend((status != 200).then_some(path.as_str()));
        while server.writes.try_recv().is_ok() {}
    }
    // These routes need a request body or earlier changes to succeed, and have their own tests.
    unanswered.retain(|path| {
        !["apply", "rollback", "accept-loss", "{number}", "{number}/delete"]
            .iter()
            .any(|end| path.ends_with(end))
    });
    assert_eq!(unanswered, [""; 0]);
    for no_json in ["GET /metrics", "GET /v1/events/stream", "GET /v1/openapi.json"] {
        assert_refused(address, no_json, "", &[401]).await;
    }
}
