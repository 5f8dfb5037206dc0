//! Settings and JSON output for the Rust drivers, the programs that test client libraries. See `integration/clients/README.md`.

use std::io::Read;

use serde_json::{Value, json};

/// The settings, passed as JSON in the first argument.
pub struct Settings {
    /// The sentinels' hosts and ports.
    pub sentinels: Vec<(String, u16)>,
    /// The master's name.
    pub master: String,
    /// The set to write to.
    pub key: String,
    /// User and password at the sentinels.
    pub sentinel: (Option<String>, Option<String>),
    /// User and password at the servers.
    pub server: (Option<String>, Option<String>),
    /// The CA certificate in PEM. If set, all connections use TLS.
    pub ca: Option<Vec<u8>>,
}

impl Settings {
    /// Parses the command line. Also starts a thread that exits the process when stdin closes.
    pub fn read() -> Self {
        let document = std::env::args().nth(1).expect("a JSON document");
        let document: Value = serde_json::from_str(&document).expect("JSON");
        std::thread::spawn(|| {
            let _ = std::io::stdin().read_to_end(&mut Vec::new());
            std::process::exit(0);
        });
        // Both client libraries use the process-wide crypto provider.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let text = |name: &str| document[name].as_str().map(str::to_owned);
        Self {
            sentinels: document["sentinels"]
                .as_array()
                .expect("sentinels")
                .iter()
                .map(|address| {
                    let port = address[1].as_u64().and_then(|port| u16::try_from(port).ok());
                    (address[0].as_str().expect("host").to_owned(), port.expect("port"))
                })
                .collect(),
            master: text("master").expect("master"),
            key: text("key").expect("key"),
            sentinel: (text("sentinel_user"), text("sentinel_password")),
            server: (text("user"), text("password")),
            ca: text("ca").map(|path| std::fs::read(path).expect("ca")),
        }
    }

}

/// Reports the library's version.
pub fn version(version: &str) {
    println!("{}", json!({"event": "version", "version": version}));
}

/// Reports an acknowledged write.
pub fn write(n: u64) {
    println!("{}", json!({"event": "write", "n": n}));
}

/// Reports a read, with the server's role and the size of the set.
pub fn read(role: &str, count: u64) {
    println!("{}", json!({"event": "read", "role": role, "count": count}));
}

/// Reports a failed operation.
pub fn error(doing: &str, error: impl std::fmt::Display) {
    println!("{}", json!({"event": "error", "while": doing, "error": error.to_string()}));
}
