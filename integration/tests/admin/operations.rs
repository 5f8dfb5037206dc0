//! docs/OPERATIONS.md says something about every alert, and about every reason that `why` gives.

use std::path::Path;

fn read(path: &str) -> String {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    std::fs::read_to_string(root.join(path)).unwrap()
}

#[test]
fn every_alert_and_every_reason_is_explained() {
    let alerts = read("deploy/prometheus/alerts.yml");
    let alerts = alerts
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- alert: "));
    let advice = read("sentinel-core/src/quorum/advice.rs");
    let (_, names) = advice.split_once("impl Obstacle {").unwrap();
    let (names, _) = names.split_once("/// What is the case.").unwrap();
    // Every other part stands between quotation marks.
    let reasons = names.split('"').skip(1).step_by(2);
    let wanted: Vec<&str> = alerts.chain(reasons).collect();
    assert!(wanted.len() > 20, "{wanted:?}");
    let page = read("docs/OPERATIONS.md");
    for word in wanted {
        assert!(page.contains(&format!("| `{word}` |")), "{word} is not explained");
    }
}
