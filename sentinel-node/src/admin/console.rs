//! Serves the web console, a single-page client of the admin API, at `/` and `/console`.
//!
//! The page holds no data, so it is served without a token; it calls the API with the token that the user enters.
//! Its HTML, CSS and JavaScript in `console/` are embedded in the binary and load nothing from other origins.
//!
//! Names, addresses and events are untrusted, so the page renders them only as text. The response headers also forbid
//! scripts from other sources, parsing strings as HTML, and framing.

use axum::extract::Path;
use axum::http::{HeaderName, StatusCode, header};
use axum::response::{IntoResponse, Response};

use super::failure::Failure;

/// `require-trusted-types-for` makes the browser refuse `innerHTML` and similar APIs.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
                      require-trusted-types-for 'script'; trusted-types 'none'";

const HEADERS: [(HeaderName, &str); 7] = [
    (header::CONTENT_SECURITY_POLICY, POLICY),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::X_FRAME_OPTIONS, "DENY"),
    (header::REFERRER_POLICY, "same-origin"),
    (
        HeaderName::from_static("cross-origin-resource-policy"),
        "same-origin",
    ),
    (
        HeaderName::from_static("cross-origin-opener-policy"),
        "same-origin",
    ),
    // An upgrade changes the files but not their names.
    (header::CACHE_CONTROL, "no-cache"),
];

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const SVG: &str = "image/svg+xml";

const PAGE: &str = include_str!("console/page.html");

/// The name, content type and contents of each file under `/console/`.
const FILES: [(&str, &str, &str); 17] = [
    ("style.css", CSS, include_str!("console/style.css")),
    ("icon.svg", SVG, include_str!("console/icon.svg")),
    ("main.js", SCRIPT, include_str!("console/main.js")),
    ("api.js", SCRIPT, include_str!("console/api.js")),
    ("dom.js", SCRIPT, include_str!("console/dom.js")),
    ("words.js", SCRIPT, include_str!("console/words.js")),
    ("masters.js", SCRIPT, include_str!("console/masters.js")),
    ("topology.js", SCRIPT, include_str!("console/topology.js")),
    ("sight.js", SCRIPT, include_str!("console/sight.js")),
    ("timeline.js", SCRIPT, include_str!("console/timeline.js")),
    ("members.js", SCRIPT, include_str!("console/members.js")),
    ("changes.js", SCRIPT, include_str!("console/changes.js")),
    ("events.js", SCRIPT, include_str!("console/events.js")),
    ("dialog.js", SCRIPT, include_str!("console/dialog.js")),
    ("access.js", SCRIPT, include_str!("console/access.js")),
    ("poll.js", SCRIPT, include_str!("console/poll.js")),
    ("orders.js", SCRIPT, include_str!("console/orders.js")),
];

pub(super) async fn page() -> Response {
    answer(HTML, PAGE)
}

pub(super) async fn file(Path(name): Path<String>) -> Response {
    match FILES.iter().find(|(known, _, _)| *known == name) {
        Some((_, kind, text)) => answer(kind, text),
        None => Failure::new(
            StatusCode::NOT_FOUND,
            "the console has no such file",
            "it is served at /",
        )
        .into_response(),
    }
}

fn answer(kind: &'static str, text: &'static str) -> Response {
    ([(header::CONTENT_TYPE, kind)], HEADERS, text).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The text from each occurrence of `before` to the next double quote.
    fn named<'t>(text: &'t str, before: &str) -> Vec<&'t str> {
        let parts = text.split(before).skip(1);
        parts.filter_map(|rest| rest.split('"').next()).collect()
    }

    #[test]
    fn every_referenced_file_is_served() {
        let served = |name: &str| FILES.iter().any(|(known, _, _)| *known == name);
        let loads = [named(PAGE, "href=\"console/"), named(PAGE, "src=\"console/")].concat();
        assert!(loads.len() >= 3, "{loads:?}");
        let scripts = FILES.iter().filter(|(_, kind, _)| *kind == SCRIPT);
        let imports = scripts.flat_map(|(_, _, text)| named(text, " from \"./"));
        let missing: Vec<&str> = loads
            .into_iter()
            .chain(imports)
            .filter(|name| !served(name))
            .collect();
        assert!(missing.is_empty(), "{missing:?}");
    }

    #[test]
    fn console_uses_no_html_sinks_or_external_resources() {
        let all = FILES.iter().map(|(name, _, text)| (*name, *text));
        for (name, text) in all.chain([("page.html", PAGE)]) {
            for forbidden in [
                "innerHTML",
                "outerHTML",
                "insertAdjacentHTML",
                "document.write",
                "eval(",
                "url(",
                "@import",
            ] {
                assert!(!text.contains(forbidden), "{name}: {forbidden}");
            }
            let elsewhere = text.replace("http://www.w3.org/2000/svg", "");
            assert!(!elsewhere.contains("://"), "{name} names another place");
        }
        assert!(
            !PAGE.contains("<style") && !PAGE.contains(" style=") && !PAGE.contains(" on"),
            "inline"
        );
    }
}
