//! The manual is complete and current, its links resolve, and its quick start runs.

use std::path::{Path, PathBuf};
use std::process::Command;

use integration::harness::sentinel::Program;
use sentinel_core::commit::options::{GroupOptions, OPTIONS, QUORUM, ValueKind};

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

fn read(path: impl AsRef<Path>) -> String {
    std::fs::read_to_string(root().join(path)).unwrap()
}

#[test]
fn every_alert_and_every_reason_is_explained() {
    let alerts = read("deploy/prometheus/alerts.yml");
    let alerts = alerts
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- alert: "));
    let advice = read("sentinel-core/src/operators/advice.rs");
    let (_, names) = advice.split_once("impl Obstacle {").unwrap();
    let (names, _) = names.split_once("pub fn text(").unwrap();
    // Every second part is a string literal.
    let reasons = names.split('"').skip(1).step_by(2);
    let wanted: Vec<&str> = alerts.chain(reasons).collect();
    assert!(wanted.len() > 20, "{wanted:?}");
    let page = read("docs/TROUBLESHOOTING.md");
    for word in wanted {
        assert!(page.contains(&format!("`{word}`")), "{word} is not explained");
    }
}

fn anchors(page: &str) -> Vec<String> {
    let headings = page.lines().filter(|line| line.starts_with('#'));
    headings
        .map(|line| {
            line.to_lowercase()
                .replace(|c: char| !c.is_alphanumeric() && !" -_".contains(c), "")
                .trim()
                .replace(' ', "-")
        })
        .collect()
}

#[test]
fn every_link_resolves() {
    let files = ["", "docs", "docs/reference", "docs/dev"]
        .into_iter()
        .flat_map(|folder| root().join(folder).read_dir().unwrap());
    let pages: Vec<PathBuf> = files
        .map(|file| file.unwrap().path())
        .filter(|path| path.extension().is_some_and(|end| end == "md"))
        .collect();
    assert!(pages.len() > 12);
    for page in &pages {
        let text = read(page);
        for link in text
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split(')').next())
            .filter(|link| !link.contains("://"))
        {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() {
                page.clone()
            } else {
                page.with_file_name(file)
            };
            assert!(
                target.exists()
                    && (anchor.is_empty() || anchors(&read(&target)).contains(&anchor.to_owned())),
                "{}: {link}",
                page.display()
            );
        }
    }
}

fn options() -> String {
    let rows = OPTIONS
        .iter()
        .filter(|option| option.name != QUORUM)
        .map(|option| {
            let value = match option.kind {
                ValueKind::Ms(..) => "MS",
                ValueKind::SyncAsync(_) => "async/sync",
                ValueKind::Count(_) => "N",
                ValueKind::YesNo(_) => "yes/no",
                ValueKind::AutoYesNo(_) => "auto/yes/no",
                ValueKind::Text(_) | ValueKind::Secret(_) => "TEXT",
                ValueKind::Script(_) => "PATH",
            };
            let default = option.value_in(&GroupOptions::with_quorum(1)).value();
            format!(
                "| `{} {value}`{} | {default} | {} |\n",
                option.name,
                if option.is_extension { "†" } else { "" },
                option.help
            )
        });
    "| Option | Default | Meaning |\n|---|---|---|\n".to_owned() + &rows.collect::<String>()
}

fn routes() -> String {
    let mut text = "| Request | Purpose |\n|---|---|\n".to_owned();
    let document = serde_json::json!(sentinel_node::admin::document(None));
    for (path, item) in document["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            let query = operation["parameters"]
                .as_array()
                .unwrap()
                .iter()
                .filter(|parameter| parameter["in"] == "query");
            let query: String = query
                .map(|parameter| format!("&{}=", parameter["name"].as_str().unwrap()))
                .collect();
            text += &format!(
                "| `{} {path}{}` | {} |\n",
                method.to_uppercase(),
                query.replacen('&', "?", 1),
                operation["summary"].as_str().unwrap()
            );
        }
    }
    text
}

#[test]
fn the_references_match_the_code() {
    const MARK: &str = "<!-- generated -->";
    for (page, generated) in [
        ("CLI", sentinel_node::cli::markdown()),
        ("CONFIGURATION", options()),
        ("API", routes()),
    ] {
        let path = root().join(format!("docs/reference/{page}.md"));
        let text = read(&path);
        let parts: Vec<&str> = text.split(MARK).collect();
        let wanted = [parts[0], &format!("\n\n{}\n\n", generated.trim()), parts[2]].join(MARK);
        if std::env::var_os("UPDATE_REFERENCE").is_some() {
            std::fs::write(&path, &wanted).unwrap();
        }
        assert!(
            read(&path) == wanted,
            "{page}.md is out of date: run 'make reference'"
        );
    }
}

/// The text of every file below these folders.
fn texts(folders: &[&str]) -> Vec<(PathBuf, String)> {
    let (mut pending, mut found): (Vec<PathBuf>, _) = (
        folders.iter().map(|folder| root().join(folder)).collect(),
        Vec::new(),
    );
    while let Some(path) = pending.pop() {
        match path.read_dir() {
            Ok(entries) => pending.extend(entries.map(|entry| entry.unwrap().path())),
            Err(_) => found.extend(std::fs::read_to_string(&path).map(|text| (path, text))),
        }
    }
    found
}

/// A script in `integration/install` must run each block with `follow PAGE 'TEXT'`, or name it so in a comment on its substitute.
#[test]
fn every_shell_block_of_the_start_pages_is_followed() {
    let scripts: String = texts(&["integration/install"])
        .into_iter()
        .map(|(_, text)| text)
        .collect();
    for page in [
        "README.md",
        "docs/INSTALL.md",
        "docs/KUBERNETES.md",
        "docs/MIGRATION.md",
    ] {
        let (text, call) = (read(page), format!("follow {page} '"));
        for block in text.split("\n\n").filter(|block| block.starts_with("    ")) {
            let mut keys = scripts
                .split(&call)
                .skip(1)
                .filter_map(|rest| rest.split('\'').next());
            assert!(
                keys.any(|key| block.contains(key)),
                "no test follows this block of {page}:\n{block}"
            );
        }
    }
}

#[test]
fn the_figures_in_the_readme_are_those_of_the_benchmarks() {
    let (readme, benchmarks) = (read("README.md"), read("docs/BENCHMARKS.md"));
    let rows = |text: &str| -> Vec<Vec<String>> {
        let lines = text
            .lines()
            .filter(|line| line.starts_with("| ") && line.contains(|c: char| c.is_ascii_digit()));
        lines
            .map(|line| {
                line.trim_matches('|')
                    .split('|')
                    .map(|cell| cell.trim().to_owned())
                    .collect()
            })
            .collect()
    };
    let section = readme
        .split("\n## ")
        .find(|section| section.starts_with("Compared with"))
        .unwrap();
    let (claimed, measured) = (rows(section), rows(&benchmarks));
    assert!(claimed.len() >= 5);
    for row in claimed {
        assert!(
            measured.iter().any(|other| other.starts_with(&row)),
            "BENCHMARKS.md lacks {row:?}"
        );
    }
    let prose = section
        .lines()
        .filter(|line| !line.starts_with('|'))
        .collect::<String>();
    assert!(
        !prose.contains(|c: char| c.is_ascii_digit()),
        "figures belong in the tables"
    );
}

/// The words of a page outside its code blocks, which are fenced or indented.
fn prose_words(page: &str) -> usize {
    let paragraphs = page.split("```").step_by(2).flat_map(|part| part.split("\n\n"));
    let prose = paragraphs.filter(|paragraph| !paragraph.starts_with("    "));
    let words = prose.flat_map(str::split_whitespace);
    words.filter(|word| word.contains(char::is_alphanumeric)).count()
}

#[test]
fn the_readme_and_the_guides_have_at_most_16_000_words_of_prose() {
    assert_eq!(
        prose_words("# One\n\n    code\n\n```sh\ncode\n\ncode\n```\n\n| two | three |\n|---|---|\n"),
        3
    );
    let pages = texts(&["docs", "README.md"]);
    let exempt = ["docs/dev", "docs/reference", "docs/BENCHMARKS.md"].map(|path| root().join(path));
    let guides = pages
        .iter()
        .filter(|(path, _)| !exempt.iter().any(|other| path.starts_with(other)));
    let words: usize = guides.map(|(_, text)| prose_words(text)).sum();
    assert!(words <= 16_000, "{words}");
}

mod needs_root {
    use super::*;

    #[test]
    fn the_quick_start_works_as_written() {
        let Program::Ours(program) = Program::built_here().unwrap() else {
            panic!("no sentinel-node")
        };
        let status = Command::new(root().join("integration/install/quickstart"))
            .arg(program.parent().unwrap())
            .status()
            .unwrap();
        assert!(status.success());
    }
}
