//! Lists the client libraries of docs/COMPATIBILITY.md, and locates the driver program that exercises each.
//!
//! `SENTINEL_TEST_CLIENTS=fred,predis` chooses some of them. `SENTINEL_TEST_DRIVERS="go-redis 5=/path/program,..."` runs
//! drivers of other libraries or versions instead, or beside those that the first variable names.

use std::path::PathBuf;
use std::sync::OnceLock;

use anyhow::{Context, Result};

use super::client_runtime::{self, Runtime};

const PYTHON: [&str; 2] = ["redis==8.1.0", "valkey==6.2.0"];
const NODE: [&str; 3] = ["ioredis@6.0.0", "iovalkey@0.4.0", "redis@6.3.1"];

/// redis-py 8 retries after `-UNBLOCKED`, which would hide it.
const JOB_PYTHON: [&str; 3] = ["celery==5.5.3", "rq==2.6.0", "redis==5.2.1"];
const JOB_NODE: [&str; 1] = ["bullmq@5.58.0"];

/// Cached, because several libraries share a runtime and each installation attempt is slow when offline.
static PYTHON_RUNTIME: OnceLock<Runtime> = OnceLock::new();
static NODE_RUNTIME: OnceLock<Runtime> = OnceLock::new();
static RUST_RUNTIME: OnceLock<Runtime> = OnceLock::new();

/// Where a driver comes from.
#[derive(Debug, Clone, Copy)]
pub enum Language {
    /// The virtual environment with `PYTHON`.
    Python,
    /// The folder with `NODE`.
    Node,
    /// `integration/clients/rust`.
    Rust,
    /// A system interpreter, and the arguments that check for the library.
    System(&'static str, &'static [&'static str]),
    /// An external program, whose path is in `driver`.
    External,
}

/// One library.
#[derive(Debug, Clone, Copy)]
pub struct Library {
    /// As in docs/COMPATIBILITY.md.
    pub name: &'static str,
    /// The runtime that provides it.
    pub language: Language,
    /// File in `integration/clients/`, or the program in `integration/clients/rust`.
    pub driver: &'static str,
    /// Features that it lacks with any Sentinel implementation.
    pub lacks: &'static [Lack],
    /// ACL rules that it needs on the sentinels, in addition to `DISCOVERY`.
    pub needs: &'static str,
}

/// The ACL rules that the Redis documentation recommends for Sentinel clients.
pub const DISCOVERY: &str = "-@all +auth +client|getname +client|id +client|setname +command +hello +ping +role \
                             +sentinel|get-master-addr-by-name +sentinel|master +sentinel|myid +sentinel|replicas \
                             +sentinel|sentinels";

const SLAVES: &str = "+sentinel|slaves";
const MASTERS_AND_SLAVES: &str = "+sentinel|masters +sentinel|slaves";
/// Generous rules for external drivers, whose needs are unknown.
const EXTERNAL_RULES: &str = "+sentinel|masters +sentinel|slaves +subscribe +psubscribe &*";

/// A feature that a library does not support.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lack {
    /// Authenticating to a sentinel.
    SentinelPassword,
    /// Authenticating to a data server with a user name.
    User,
    /// Reading from replicas in Sentinel mode.
    ReplicaReads,
}

const PREDIS: &[&str] = &["-r", "require 'Predis/Autoloader.php';"];
const PHPREDIS: &[&str] = &["-r", "exit(class_exists('RedisSentinel') ? 0 : 1);"];

/// All libraries that have a driver in this repository.
#[rustfmt::skip]
pub const LIBRARIES: [Library; 12] = [
    Library { name: "redis-py", language: Language::Python, driver: "redis_py.py", lacks: &[], needs: MASTERS_AND_SLAVES },
    Library { name: "redis-py asyncio", language: Language::Python, driver: "redis_py_asyncio.py", lacks: &[], needs: MASTERS_AND_SLAVES },
    Library { name: "valkey-py", language: Language::Python, driver: "redis_py.py", lacks: &[], needs: MASTERS_AND_SLAVES },
    Library { name: "ioredis", language: Language::Node, driver: "ioredis.js", lacks: &[], needs: SLAVES },
    Library { name: "iovalkey", language: Language::Node, driver: "ioredis.js", lacks: &[], needs: SLAVES },
    Library { name: "node-redis", language: Language::Node, driver: "node_redis.js", lacks: &[], needs: "+psubscribe &*" },
    Library { name: "redis (crate)", language: Language::Rust, driver: "redis_rs", lacks: &[], needs: MASTERS_AND_SLAVES },
    Library { name: "fred", language: Language::Rust, driver: "fred", lacks: &[Lack::ReplicaReads], needs: "" },
    Library { name: "phpredis", language: Language::System("php", PHPREDIS), driver: "phpredis.php", lacks: &[], needs: SLAVES },
    Library { name: "predis", language: Language::System("php", PREDIS), driver: "predis.php", lacks: &[Lack::SentinelPassword, Lack::User], needs: "" },
    Library { name: "redis-rb", language: Language::System("ruby", &["-e", "require 'redis'"]), driver: "redis_rb.rb", lacks: &[], needs: SLAVES },
    Library { name: "redis-cli", language: Language::System("bash", &["-c", "command -v redis-cli python3"]), driver: "redis_cli.sh", lacks: &[], needs: "" },
];

/// The libraries that the environment asks for.
pub fn wanted() -> Result<Vec<Library>> {
    super::needs::declared("clients");
    let drivers = std::env::var("SENTINEL_TEST_DRIVERS").ok();
    let names = std::env::var("SENTINEL_TEST_CLIENTS").ok();
    let mut wanted: Vec<Library> = LIBRARIES
        .into_iter()
        .filter(|library| match &names {
            Some(names) => names.split(',').any(|name| name == library.name),
            None => drivers.is_none(),
        })
        .collect();
    for driver in drivers.iter().flat_map(|drivers| drivers.split(',')) {
        let (name, program) = driver.split_once('=').with_context(|| {
            format!("SENTINEL_TEST_DRIVERS={driver} is not NAME=PROGRAM[,NAME=PROGRAM...]")
        })?;
        wanted.push(Library::external(name, program));
    }
    Ok(wanted)
}

impl Library {
    /// The package to load, for drivers that support several.
    #[must_use]
    pub fn package(&self) -> &'static str {
        match self.name.split(' ').next() {
            Some("valkey-py") => "valkey",
            Some("ioredis") => "ioredis",
            Some("iovalkey") => "iovalkey",
            _ => "redis",
        }
    }

    /// An external driver. Its features are unknown, so it is not required to read from replicas.
    fn external(name: &str, program: &str) -> Self {
        // Leak the strings to get the `'static` lifetime that the table uses.
        Self {
            name: String::leak(name.to_owned()),
            language: Language::External,
            driver: String::leak(program.to_owned()),
            lacks: &[Lack::ReplicaReads],
            needs: EXTERNAL_RULES,
        }
    }

    /// The driver's command and working directory. Fails if the library is unavailable.
    pub fn program(&self) -> Result<(Vec<PathBuf>, PathBuf)> {
        let runtime = match self.language {
            Language::Python => once(&PYTHON_RUNTIME, || client_runtime::python(&PYTHON)),
            Language::Node => once(&NODE_RUNTIME, || client_runtime::node(&NODE)),
            Language::Rust => once(&RUST_RUNTIME, client_runtime::rust),
            Language::System(program, check) => client_runtime::system(program, check),
            Language::External => client_runtime::external(self.driver),
        };
        Ok(match (runtime?, self.language) {
            (Runtime::Ready(programs, folder), Language::Rust) => (vec![programs.join(self.driver)], folder),
            (Runtime::Ready(program, folder), Language::External) => (vec![program], folder),
            (Runtime::Ready(program, folder), _) => {
                (vec![program, client_runtime::script(self.driver)], folder)
            }
            (Runtime::Absent(reason), _) => anyhow::bail!("{}: {reason}", self.name),
        })
    }
}

/// The arguments of `env` that run a program in `integration/clients/jobs`. The caller appends the role, such as `worker`.
pub fn job_runtime(name: &str) -> Result<Vec<String>> {
    super::needs::declared(if name == "bullmq" { "node" } else { "python" });
    let (runtime, file) = match name {
        "bullmq" => (client_runtime::node_in("node-jobs", &JOB_NODE)?, "jobs/bullmq.js"),
        _ => (
            client_runtime::python_in("python-jobs", &JOB_PYTHON)?,
            "jobs/queues.py",
        ),
    };
    let Runtime::Ready(program, packages) = runtime else {
        anyhow::bail!("cannot run {name}: {runtime:?}");
    };
    Ok(vec![
        "PYTHONDONTWRITEBYTECODE=1".to_owned(),
        format!("NODE_PATH={}/node_modules", packages.display()),
        program.display().to_string(),
        client_runtime::script(file).display().to_string(),
        name.to_owned(),
    ])
}

fn once(known: &OnceLock<Runtime>, find: impl FnOnce() -> Result<Runtime>) -> Result<Runtime> {
    if let Some(runtime) = known.get() {
        return Ok(runtime.clone());
    }
    let found = find()?;
    Ok(known.get_or_init(|| found).clone())
}
