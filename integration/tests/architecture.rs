//! Enforces the architecture rules that the compiler cannot: the direction of dependencies, what the pure (IO-free) crates may
//! use, where openraft and actix may appear, size limits, and the absence of machine-specific paths in tracked files.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test fails by panicking"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

/// The normal dependencies, direct or transitive, that `sentinel-proto` and `sentinel-core` may have. Procedural macros
/// count, but their own dependencies do not.
const PURE_MAY_USE: [&str; 15] = [
    "arrayvec",
    "bytes",
    "itoa",
    "litemap",
    "memchr",
    "sentinel-proto",
    "serde",
    "serde_bytes",
    "serde_core",
    "serde_derive",
    "sha1_smol",
    "smallvec",
    "smol_str",
    "thiserror",
    "thiserror-impl",
];

/// The workspace crates that each crate may depend on.
const DIRECTION: [(&str, &[&str]); 5] = [
    ("sentinel-proto", &[]),
    ("sentinel-core", &["sentinel-proto"]),
    ("raft-store", &["sentinel-proto", "sentinel-core"]),
    (
        "sentinel-node",
        &["sentinel-proto", "sentinel-core", "raft-store"],
    ),
    (
        "integration",
        &["sentinel-proto", "sentinel-core", "raft-store", "sentinel-node"],
    ),
];

/// The modules of each folder, in an order in which each imports only those before it.
const LAYERS: [(&str, &str); 8] = [
    (
        "sentinel-node/src/",
        "clock deadlines dns net redis config file_changes tls log set_aside views service pubsub client_table acl peers scripts actors changes \
        operations clients membership admin proxy cli startup main",
    ),
    ("sentinel-node/src/config/", "values reading seeding rewriting"),
    (
        "sentinel-core/src/",
        "time deadlines model commit proxy operation observe clients membership decide reconcile operators engine fixture",
    ),
    (
        "sentinel-core/src/model/",
        "small_map hostnames history set_aside fitness durability instance",
    ),
    (
        "sentinel-core/src/observe/",
        "overload infrastructure odown delegation repair_delay preflight monitor",
    ),
    (
        "sentinel-core/src/clients/",
        "acl credentials scripts stale_reads late_address address_wait events boot_role",
    ),
    ("sentinel-core/src/decide/", "data groups quorum"),
    (
        "sentinel-core/src/operators/",
        "drain requests server_notes why advice",
    ),
];

const PURE: [&str; 2] = ["sentinel-proto", "sentinel-core"];

/// The most exemptions allowed from the bans in `clippy.toml`. Lower it when one is removed.
const MAX_EXEMPTIONS: usize = 10;

/// The only file that may map names with a catch-all: Redis defines those names, and a later version may add more.
const CATCH_ALL_EXEMPT_FILE: &str = "sentinel-proto/src/role.rs";

const FILE_LINES: usize = 800;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .unwrap()
        .to_path_buf()
}

fn metadata() -> Value {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| String::from("cargo"));
    let output = Command::new(cargo)
        .current_dir(root())
        .args(["metadata", "--format-version", "1", "--locked"])
        .output()
        .expect("cargo metadata");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    serde_json::from_slice(&output.stdout).expect("JSON")
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Packages by id: name, and whether it is a procedural macro.
fn packages(metadata: &Value) -> BTreeMap<String, (String, bool)> {
    metadata["packages"]
        .as_array()
        .unwrap()
        .iter()
        .map(|package| {
            let is_macro = package["targets"].as_array().unwrap().iter().any(|target| {
                target["kind"]
                    .as_array()
                    .unwrap()
                    .iter()
                    .any(|kind| text(kind) == "proc-macro")
            });
            (
                text(&package["id"]).to_owned(),
                (text(&package["name"]).to_owned(), is_macro),
            )
        })
        .collect()
}

/// Ids of the normal dependencies of a package, as resolved.
fn normal_dependencies<'m>(metadata: &'m Value, id: &str) -> Vec<&'m str> {
    let nodes = metadata["resolve"]["nodes"].as_array().unwrap();
    let node = nodes.iter().find(|node| text(&node["id"]) == id).unwrap();
    node["deps"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|dep| {
            dep["dep_kinds"]
                .as_array()
                .unwrap()
                .iter()
                .any(|kind| kind["kind"].is_null())
        })
        .map(|dep| text(&dep["pkg"]))
        .collect()
}

#[test]
fn pure_crates_depend_on_small_pure_crates_only() {
    let metadata = metadata();
    let packages = packages(&metadata);
    let mut wrong = Vec::new();
    for pure in PURE {
        let start = packages
            .iter()
            .find(|(_, (name, _))| name == pure)
            .unwrap()
            .0
            .clone();
        let mut queue = vec![start];
        let mut seen = BTreeSet::new();
        while let Some(id) = queue.pop() {
            if !seen.insert(id.clone()) {
                continue;
            }
            let (name, is_macro) = &packages[&id];
            if name != pure && !PURE_MAY_USE.contains(&name.as_str()) {
                wrong.push(format!("{pure} depends on {name}"));
            }
            if !is_macro {
                queue.extend(normal_dependencies(&metadata, &id).into_iter().map(str::to_owned));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn crates_depend_in_one_direction_and_on_openraft_and_actix_in_one_place() {
    let metadata = metadata();
    let mut wrong = Vec::new();
    for (name, allowed) in DIRECTION {
        let package = metadata["packages"]
            .as_array()
            .unwrap()
            .iter()
            .find(|package| text(&package["name"]) == name && package["source"].is_null())
            .unwrap_or_else(|| panic!("no crate {name}"));
        for dependency in package["dependencies"].as_array().unwrap() {
            let used = text(&dependency["name"]);
            let ours = DIRECTION.iter().any(|(other, _)| *other == used);
            if ours && !allowed.contains(&used) {
                wrong.push(format!("{name} depends on {used}: against the direction"));
            }
            if used.starts_with("openraft") && name != "raft-store" {
                wrong.push(format!("{name} depends on {used}: only raft-store may"));
            }
            if used.starts_with("actix") && name != "sentinel-node" {
                wrong.push(format!("{name} depends on {used}: only sentinel-node may"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Rust files of a crate with their text, paths relative to the repository.
fn sources(name: &str) -> Vec<(String, String)> {
    let mut files = Vec::new();
    collect(&root().join(name), &mut files);
    files
        .into_iter()
        .filter(|path| path.extension().is_some_and(|extension| extension == "rs"))
        .map(|path| {
            let shown = path.strip_prefix(root()).unwrap().display().to_string();
            (shown, std::fs::read_to_string(&path).unwrap())
        })
        .collect()
}

fn collect(folder: &Path, files: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if path.is_dir() {
            if name != "target" && name != "node_modules" && !name.starts_with('.') {
                collect(&path, files);
            }
        } else {
            files.push(path);
        }
    }
}

/// A line without its comment and without string literals.
fn code_of(line: &str) -> String {
    let mut code = String::new();
    let mut in_string = false;
    let mut previous = ' ';
    let mut chars = line.chars().peekable();
    while let Some(c) = chars.next() {
        if in_string {
            if c == '\\' {
                chars.next();
            } else if c == '"' {
                in_string = false;
            }
        } else if c == '"' && previous != '\'' {
            in_string = true;
        } else if c == '/' && chars.peek() == Some(&'/') {
            break;
        } else {
            code.push(c);
        }
        previous = c;
    }
    code
}

/// Whether `code` contains `word` as a whole word.
fn has_word(code: &str, word: &str) -> bool {
    code.split(|c: char| !c.is_alphanumeric() && c != '_')
        .any(|part| part == word)
}

fn check_lines(names: &[&str], mut wrong_in: impl FnMut(&str, &str) -> Option<String>) {
    let mut wrong = Vec::new();
    for name in names {
        for (path, text) in sources(name) {
            for (index, line) in text.lines().enumerate() {
                if let Some(reason) = wrong_in(&path, line) {
                    wrong.push(format!("{path}:{}: {reason}: {}", index + 1, line.trim()));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{} places:\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn pure_crates_are_not_async() {
    check_lines(&PURE, |_, line| {
        let code = code_of(line);
        ["async", "await", "spawn"]
            .into_iter()
            .find(|word| has_word(&code, word))
            .map(|word| format!("`{word}` in a pure crate"))
    });
}

#[test]
fn openraft_and_actix_are_named_in_one_crate_each() {
    check_lines(
        &["sentinel-proto", "sentinel-core", "sentinel-node"],
        |path, line| {
            let code = code_of(line);
            let raft = code.contains("openraft::") || code.contains("use openraft");
            let actix = code.contains("actix::") || code.contains("use actix");
            if raft {
                return Some(String::from("openraft is named outside raft-store"));
            }
            (actix && !path.starts_with("sentinel-node"))
                .then(|| String::from("actix is named outside sentinel-node"))
        },
    );
    check_lines(&["raft-store"], |_, line| {
        let code = code_of(line);
        (code.contains("actix::") || code.contains("use actix")).then(|| String::from("actix in raft-store"))
    });
}

/// Checks that each module in `folder` imports, through `prefix`, only modules listed before it.
fn check_import_order(folder: &str, prefix: &str, modules: &[&str]) {
    let layer_of = |module: &str| modules.iter().position(|known| *known == module);
    let mut wrong = BTreeSet::new();
    for (path, text) in product_sources() {
        let Some(inside) = path.strip_prefix(folder) else {
            continue;
        };
        let from = inside.split(['/', '.']).next().unwrap_or_default();
        let code: Vec<String> = text.lines().map(code_of).collect();
        for name in code.iter().flat_map(|line| line.split(prefix).skip(1)) {
            let to = name.split(|c: char| !c.is_alphanumeric() && c != '_').next();
            let positions = layer_of(from).zip(to.and_then(layer_of));
            if positions.is_none_or(|(from, to)| to > from) {
                wrong.insert(format!("{path}: {prefix}{name}"));
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "upward, or without a place in {modules:?}: {wrong:#?}"
    );
}

#[test]
fn imports_run_one_way() {
    for (folder, layers) in LAYERS {
        let prefix = format!(
            "crate::{}",
            folder.split_once("src/").unwrap().1.replace('/', "::")
        );
        check_import_order(folder, &prefix, &Vec::from_iter(layers.split(' ')));
    }
}

#[test]
fn only_the_gate_constructs_role_changes() {
    let builds = |text: &str| text.contains("Box::new(Recheck") || text.contains("recheck: Box::default");
    let files: Vec<String> = product_sources()
        .into_iter()
        .filter(|(_, text)| builds(text))
        .map(|(path, _)| path)
        .collect();
    assert_eq!(files, ["sentinel-core/src/decide/data/gate.rs"]);
}

/// The source files of the product crates, without their tests.
fn product_sources() -> Vec<(String, String)> {
    let crates = ["sentinel-proto", "sentinel-core", "raft-store", "sentinel-node"];
    let files = crates.into_iter().flat_map(sources);
    let without_tests = |text: &str| text.split("\nmod tests {").next().unwrap_or_default().to_owned();
    files
        .filter(|(path, _)| !path.contains("tests"))
        .map(|(path, text)| (path, without_tests(&text)))
        .collect()
}

/// Identifiers must say which leader, quorum or epoch they mean, as in `raft_leader`. Modules named `quorum` are exempt.
#[test]
fn no_name_is_a_bare_leader_quorum_or_epoch() {
    let mut wrong = Vec::new();
    for (path, text) in product_sources() {
        for line in text.replace("\\\n", "").lines() {
            let code = code_of(line).replace("quorum::", "").replace("mod quorum", "");
            if ["leader", "quorum", "epoch"]
                .iter()
                .any(|word| has_word(&code, word))
            {
                wrong.push(format!("{path}: {}", line.trim()));
            }
        }
    }
    assert!(wrong.is_empty(), "say which one:\n{}", wrong.join("\n"));
}

/// The line numbers of `_ =>` arms that map all remaining variants to one string, or all remaining strings to one variant.
fn catch_alls(text: &str) -> Vec<usize> {
    let is_variant = |text: &str| {
        let path = text.split(['(', ' ', ',']).next().unwrap_or_default();
        path.contains("::") && path.split("::").all(|part| part.starts_with(char::is_uppercase))
    };
    let is_name = |text: &str| text.starts_with('"') && text.trim_end_matches(',').ends_with('"');
    let indent = |line: &str| line.len() - line.trim_start().len();
    let lines: Vec<&str> = text.lines().collect();
    let mut found = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        let Some(rest) = line.trim_start().strip_prefix("_ => ") else {
            continue;
        };
        let before = lines[..at]
            .iter()
            .rev()
            .take_while(|other| indent(other) >= indent(line));
        let mut patterns = before
            .filter(|other| indent(other) == indent(line))
            .filter_map(|arm| Some(arm.trim().split_once(" => ")?.0));
        // Mapping an unknown string to an `Error` or `Unknown` variant is fine.
        let guesses = is_variant(rest) && !["Error", "Unknown"].iter().any(|word| rest.contains(word));
        if patterns.any(|pattern| is_variant(pattern) && is_name(rest) || is_name(pattern) && guesses) {
            found.push(at + 1);
        }
    }
    found
}

#[test]
fn no_catch_all_maps_between_names_and_variants() {
    assert_eq!(catch_alls("match a {\n A::B => \"b\",\n _ => \"c\",\n}"), [3]);
    assert_eq!(catch_alls("match a {\n \"b\" => A::B,\n _ => A::C(1),\n}"), [3]);
    let files = product_sources()
        .into_iter()
        .filter(|(path, _)| path != CATCH_ALL_EXEMPT_FILE)
        .map(|(path, text)| (path, catch_alls(&text)));
    let wrong: Vec<_> = files.filter(|(_, lines)| !lines.is_empty()).collect();
    assert!(wrong.is_empty(), "a forgotten one would become that: {wrong:?}");
}

#[test]
fn actors_hold_recipients_not_addresses() {
    check_lines(&["sentinel-node"], |path, line| {
        let code = code_of(line);
        let holds = code.contains("Addr<") && !code.contains("SocketAddr<");
        let exempt = path.ends_with("supervisor.rs") || path.contains("supervisor/");
        (holds && !exempt).then(|| String::from("`Addr<` outside the supervisor"))
    });
}

#[test]
fn nothing_is_left_undone_in_code() {
    let crates: Vec<&str> = DIRECTION.iter().map(|(name, _)| *name).collect();
    // Clippy reports the macros, but does not read comments.
    check_lines(&crates, |path, line| {
        let is_marked = ["FIXME", "XXX"].iter().any(|mark| has_word(line, mark));
        (is_marked && !path.ends_with("architecture.rs")).then(|| String::from("a mark of unfinished work"))
    });
}

#[test]
fn exemptions_from_the_bans_stay_few() {
    let files = DIRECTION.into_iter().flat_map(|(name, _)| sources(name));
    let count: usize = files
        .map(|(_, text)| text.matches("(clippy::disallowed_").count())
        .sum();
    assert!(
        count <= MAX_EXEMPTIONS,
        "{count} exemptions: their number only goes down"
    );
}

#[test]
fn files_keep_to_their_size() {
    let files = DIRECTION.into_iter().flat_map(|(name, _)| sources(name));
    let sizes = files.map(|(path, text)| (path, text.lines().count()));
    let wrong: Vec<_> = sizes.filter(|(_, lines)| *lines > FILE_LINES).collect();
    assert!(wrong.is_empty(), "more than {FILE_LINES} lines: {wrong:?}");
}

#[test]
fn no_tracked_file_has_a_machine_specific_path() {
    let listed = Command::new("git")
        .current_dir(root())
        .args(["ls-files"])
        .output();
    let files: Vec<PathBuf> = match listed {
        Ok(output) if output.status.success() => String::from_utf8_lossy(&output.stdout)
            .lines()
            .map(|line| root().join(line))
            .collect(),
        _ => {
            let mut files = Vec::new();
            collect(&root(), &mut files);
            files
        }
    };
    assert!(files.len() > 10, "no files found");
    // Split in two, so that this file passes its own check.
    let marks = [
        ["/wo", "rk/"],
        ["/tmp", "/wt-"],
        ["/ro", "ot/"],
        ["/ho", "me/"],
        ["/Us", "ers/"],
    ]
    .map(|p| p.concat());
    let mut wrong = Vec::new();
    for path in files {
        let Ok(text) = std::fs::read_to_string(&path) else {
            continue;
        };
        for (index, line) in text.lines().enumerate() {
            if let Some(mark) = marks.iter().find(|mark| names_path(line, mark)) {
                wrong.push(format!("{}:{}: names {mark}", path.display(), index + 1));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Whether `mark` begins an absolute path in `line` (and is not the middle of a relative one or of an address).
fn names_path(line: &str, mark: &str) -> bool {
    line.match_indices(mark).any(|(at, _)| {
        let before = line[..at].chars().next_back();
        !before.is_some_and(|c| c.is_alphanumeric() || matches!(c, '.' | '_' | '-' | '}' | '*' | '/'))
    })
}
