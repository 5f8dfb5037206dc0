//! Has the linker put code that seldom runs behind the rest (`rare.ld`, written by `deploy/rare-code.sh`).
//!
//! Linux maps the pages around each one that is touched, so code that is mixed with what runs is resident although it never does.

use std::env::var;

fn main() {
    println!("cargo::rerun-if-changed=rare.ld");
    let is = |name: &str, value: &str| var(name).is_ok_and(|is| is == value);
    // Not every linker takes the script; those that Rust and the distributions come with do.
    let chooses_linker = var("CARGO_ENCODED_RUSTFLAGS").is_ok_and(|flags| flags.contains("link"));
    let is_usual = !chooses_linker && var("RUSTC_LINKER").is_err();
    if is("CARGO_CFG_TARGET_OS", "linux") && is("PROFILE", "release") && is_usual {
        if let Ok(folder) = var("CARGO_MANIFEST_DIR") {
            println!("cargo::rustc-link-arg-bins=-T{folder}/rare.ld");
        }
    }
}
