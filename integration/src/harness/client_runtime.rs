//! Prepares the language runtimes for testing third-party client libraries. Python, Node and Rust packages are installed under
//! `target/`. PHP and Ruby use the system's packages.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::{Context, Result, ensure};
use rustix::fs::{FlockOperation, flock};

use super::process::find_program;

/// A runtime, or why there is none on this machine.
#[derive(Debug, Clone)]
pub enum Runtime {
    /// The interpreter (for Rust, the directory of the binaries) and its working directory.
    Ready(PathBuf, PathBuf),
    /// The reason why the runtime or its packages are unavailable.
    Absent(String),
}

/// Installs `packages`, given in pip syntax, into a virtual environment.
pub fn python(packages: &[&str]) -> Result<Runtime> {
    python_in("python", packages)
}

/// Like `python`, but uses a separate environment, so that versions can coexist.
pub fn python_in(name: &str, packages: &[&str]) -> Result<Runtime> {
    let Some(python) = find_program("python3") else {
        return Ok(Runtime::Absent(String::from("python3 is not installed")));
    };
    let folder = folder(name)?;
    let _lock = lock(&folder)?;
    let program = folder.join("venv/bin/python");
    if !program.is_file() {
        let made = Command::new(python)
            .args(["-m", "venv"])
            .arg(folder.join("venv"))
            .output()
            .context("venv")?;
        if !made.status.success() {
            // The next run would mistake a partial environment for a complete one.
            let _ = std::fs::remove_dir_all(folder.join("venv"));
            let stdout = String::from_utf8_lossy(&made.stdout).into_owned();
            let first = stdout.lines().next().unwrap_or_default();
            return Ok(Runtime::Absent(format!("python3 -m venv failed: {first}")));
        }
    }
    let mut install = Command::new(&program);
    install
        .args([
            "-m",
            "pip",
            "install",
            "--quiet",
            "--disable-pip-version-check",
            "--retries=1",
        ])
        .args(packages);
    Ok(try_fetch(install, "pip install")?.unwrap_or(Runtime::Ready(program, folder)))
}

/// Installs `packages`, given in npm syntax, into a private directory.
pub fn node(packages: &[&str]) -> Result<Runtime> {
    node_in("node", packages)
}

/// Like `node`, but uses a separate directory, so that versions can coexist.
pub fn node_in(name: &str, packages: &[&str]) -> Result<Runtime> {
    let (Some(node), Some(npm)) = (find_program("node"), find_program("npm")) else {
        return Ok(Runtime::Absent(String::from("node and npm are not installed")));
    };
    let folder = folder(name)?;
    let _lock = lock(&folder)?;
    if !folder.join("package.json").is_file() {
        std::fs::write(folder.join("package.json"), "{\"private\":true}\n").context("package.json")?;
    }
    let mut install = Command::new(npm);
    install
        .current_dir(&folder)
        .args([
            "install",
            "--no-audit",
            "--no-fund",
            "--loglevel=error",
            "--fetch-retries=1",
        ])
        .args(packages);
    Ok(try_fetch(install, "npm install")?.unwrap_or(Runtime::Ready(node, folder)))
}

/// Uses a system interpreter. Running it with `args` must succeed, to show that the library is installed.
pub fn system(program: &str, args: &[&str]) -> Result<Runtime> {
    let Some(path) = find_program(program) else {
        return Ok(Runtime::Absent(format!("{program} is not installed")));
    };
    let check = Command::new(&path).args(args).output().context("check")?;
    if !check.status.success() {
        return Ok(Runtime::Absent(format!(
            "{program} has no such library: '{}' failed",
            args.join(" ")
        )));
    }
    Ok(Runtime::Ready(path, folder("system")?))
}

/// Uses an arbitrary executable, which runs in the directory that contains it.
pub fn external(program: &str) -> Result<Runtime> {
    let program = std::path::absolute(program).context("program")?;
    ensure!(program.is_file(), "{} is not a file", program.display());
    let folder = program.parent().context("no folder")?.to_owned();
    Ok(Runtime::Ready(program, folder))
}

/// Builds the programs in `integration/clients/rust`.
pub fn rust() -> Result<Runtime> {
    let folder = folder("rust")?;
    let _lock = lock(&folder)?;
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| String::from("cargo"));
    let manifest = script("rust/Cargo.toml");
    let mut fetch = Command::new(&cargo);
    fetch
        .args(["fetch", "--quiet", "--locked", "--manifest-path"])
        .arg(&manifest);
    if let Some(absent) = try_fetch(fetch, "cargo fetch")? {
        return Ok(absent);
    }
    let mut build = Command::new(cargo);
    build
        .args(["build", "--quiet", "--locked", "--manifest-path"])
        .arg(&manifest)
        .arg("--target-dir")
        .arg(&folder);
    run(build, "cargo build")?;
    Ok(Runtime::Ready(folder.join("debug"), folder))
}

/// The path of a script in `integration/clients/`.
#[must_use]
pub fn script(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("clients").join(name)
}

fn folder(language: &str) -> Result<PathBuf> {
    let own = std::env::current_exe().context("own path")?;
    // Tests run from `deps`, one level below the programs.
    let profile = own.ancestors().skip(1).find(|folder| !folder.ends_with("deps"));
    let target = profile.and_then(Path::parent).context("no target folder")?;
    let folder = target.join("clients").join(language);
    std::fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    Ok(folder)
}

fn lock(folder: &Path) -> Result<std::fs::File> {
    let file = std::fs::File::create(folder.join(".lock")).context("lock file")?;
    flock(&file, FlockOperation::LockExclusive).context("lock")?;
    Ok(file)
}

/// Returns `None` if `command` fetched the packages. A failure is `Absent`, not an error, because the machine may be offline.
fn try_fetch(command: Command, what: &str) -> Result<Option<Runtime>> {
    let output = output_of(command, what)?;
    let printed = String::from_utf8_lossy(&output.stderr);
    let last = printed.trim_end().lines().next_back().unwrap_or_default();
    Ok((!output.status.success()).then(|| Runtime::Absent(format!("{what} failed: {last}"))))
}

fn run(command: Command, what: &str) -> Result<()> {
    let output = output_of(command, what)?;
    ensure!(output.status.success(), failure(what, &output));
    Ok(())
}

fn output_of(mut command: Command, what: &str) -> Result<Output> {
    command
        .output()
        .with_context(|| format!("{what} could not be started"))
}

fn failure(what: &str, output: &Output) -> String {
    format!(
        "{what}: {}\n{}{}",
        output.status,
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    )
}
