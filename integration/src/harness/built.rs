//! Finds the `sentinel-node` that belongs to the running test or tool.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::{Context, Result, anyhow, ensure};

/// `sentinel-node` of the same target folder and profile as the running binary.
pub(super) fn sentinel_node() -> Result<PathBuf> {
    static BUILT: OnceLock<Result<(), String>> = OnceLock::new();
    let own = std::env::current_exe().context("own path")?;
    let folder = own.parent().context("own folder")?;
    let profile = match folder.parent().filter(|_| folder.ends_with("deps")) {
        Some(profile) => {
            let built = BUILT.get_or_init(|| build_for_tests(profile).map_err(|error| format!("{error:#}")));
            built.clone().map_err(|why| anyhow!(why))?;
            profile
        }
        None => folder,
    };
    let program = profile.join("sentinel-node");
    ensure!(
        program.is_file(),
        "sentinel-node is not built: cargo build -p sentinel-node"
    );
    Ok(program)
}

/// `cargo test -p integration` builds no other package's program, so the one in `profile` may be stale. `make test` has built it.
fn build_for_tests(profile: &Path) -> Result<()> {
    let Some(cargo) = std::env::var_os("CARGO").filter(|_| std::env::var_os("SENTINEL_TEST_BUILT").is_none())
    else {
        return Ok(());
    };
    let mut build = Command::new(cargo);
    // Any test target of that package builds its program, with the features that `make test` gives it.
    build.args([
        "test",
        "--quiet",
        "--workspace",
        "--no-run",
        "--test",
        "resp_idle",
    ]);
    if let Some(name) = profile.file_name().filter(|name| *name != "debug") {
        build.arg("--profile").arg(name);
    }
    build
        .arg("--target-dir")
        .arg(profile.parent().context("no target folder")?);
    // Build scripts run again if they see the variables that Cargo has set for this test.
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"]
            .iter()
            .any(|prefix| name.to_string_lossy().starts_with(prefix))
        {
            build.env_remove(name);
        }
    }
    let output = build.output().context("cannot run cargo")?;
    ensure!(
        output.status.success(),
        "cannot build sentinel-node: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}
