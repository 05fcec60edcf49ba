//! Has the linker put the functions that requests run side by side.
//!
//! A small request runs about a thousand functions once each. Spread over the whole program, they lie on more pages than
//! the processor keeps translations for. The script changes only their order, so an outdated line costs nothing but speed.
#![allow(clippy::disallowed_methods, reason = "cargo passes its facts in variables")]

use std::env;

const SCRIPT: &str = "hot_functions.ld";

fn main() {
    println!("cargo::rerun-if-changed={SCRIPT}");
    let variable = |name| env::var(name).unwrap_or_default();
    // The default linkers of Linux understand the script. Others, such as mold and gold, refuse it.
    let flags = variable("CARGO_ENCODED_RUSTFLAGS");
    let has_linker_flag = ["fuse-ld", "ld-path", "linker"].iter().any(|it| flags.contains(it));
    let has_default_linker = !has_linker_flag && variable("RUSTC_LINKER").is_empty();
    if variable("CARGO_CFG_TARGET_OS") == "linux" && has_default_linker {
        println!("cargo::rustc-link-arg-bins=-T{}/{SCRIPT}", variable("CARGO_MANIFEST_DIR"));
    }
}
