//! Checks that a test is in the module of each prerequisite that it uses, such as `needs_root`. `tools/run-tests` skips those
//! modules on a machine that lacks the prerequisite, so a test outside them would fail there instead.

/// Called before a prerequisite is used. It can only check a process that runs a single test, as under nextest.
///
/// # Panics
///
/// Panics if the running test is not in a module named `needs_<prerequisite>`.
pub fn declared(prerequisite: &str) {
    let test = std::env::args().skip_while(|arg| arg != "--exact").nth(1);
    // `SENTINEL_PROGRAM=stock` makes every test use Redis Sentinel.
    let is_checked = std::env::var_os("NEXTEST").is_some() && std::env::var_os("SENTINEL_PROGRAM").is_none();
    if let Some(test) = test.filter(|_| is_checked) {
        let module = format!("needs_{prerequisite}::");
        assert!(test.contains(&module), "{test} must be in a module {module}");
    }
}

/// Like [`declared`], for a program that not every machine has.
pub(super) fn program_is_declared(name: &str) {
    match name {
        "redis-sentinel" => declared("redis_sentinel"),
        "unshare" => declared("root"),
        "promtool" => declared("prometheus"),
        "haproxy" | "openssl" | "prometheus" => declared(name),
        _ => {}
    }
}
