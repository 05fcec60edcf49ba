//! Builds the static program, and finds the shared libraries of a dynamic one.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, bail};

use super::{ReleaseBuild, tools};

/// The files of Debian's `libc6` and `libgcc-s1`. The packages declare only those two, and carry only their licences.
const KNOWN_LIBRARIES: [&str; 4] = ["ld-linux", "libc.so", "libm.so", "libgcc_s.so"];

/// Builds the dist profile, and returns the program's path.
///
/// Only the last step is static, so the C libraries (jemalloc, AWS-LC) compile exactly as they do for the tests.
pub(super) fn build_static(build: &ReleaseBuild) -> anyhow::Result<PathBuf> {
    let root = &build.repository;
    let target = tools::output(Command::new("rustc").args(["--print", "host-tuple"]))?;
    let target_dir = root.join("target");
    let mut cargo = tools::cargo(root);
    cargo.args(["rustc", "--profile", "dist", "--locked", "-p", "undercroft"]);
    cargo.args(["--bin", "undercroft", "--target", target.trim(), "--target-dir"]).arg(&target_dir);
    cargo.args(["--", "-C", "target-feature=+crt-static"]);
    // A plain `-lc` would find the shared library here, and the program would crash before `main`.
    cargo.args(["-C", "link-args=-fPIE packaging/resolver.c -l:libc.a"]);
    cargo.env("CARGO_ENCODED_RUSTFLAGS", remapped_paths(root)?.join("\x1f"));
    // Debug information has the paths of C files, and would enter the build id before `strip` removes it.
    cargo.env("CARGO_PROFILE_DIST_DEBUG", "false").env("CARGO_PROFILE_DIST_STRIP", "debuginfo");
    // Cargo hashes a wrapper's absolute path into the names of symbols.
    cargo.env("RUSTC_WORKSPACE_WRAPPER", "");
    if build.architecture == "arm64" {
        // jemalloc refuses a kernel whose pages are larger than the ones that it was built for.
        cargo.env("JEMALLOC_SYS_WITH_LG_PAGE", "16");
    }
    if !cargo.stdin(Stdio::null()).status().context("cargo does not start")?.success() {
        bail!("the program does not build");
    }
    Ok(target_dir.join(target.trim()).join("dist/undercroft"))
}

/// Flags that replace this machine's paths in panic messages. The last match wins.
fn remapped_paths(root: &Path) -> anyhow::Result<Vec<String>> {
    let home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home.or_else(|| Some(std::env::home_dir()?.join(".cargo")));
    let registries = home.context("set CARGO_HOME")?.join("registry/src");
    // With the component rust-src installed, rustc names its files instead of the paths that it has without it.
    let sysroot = tools::output(Command::new("rustc").args(["--print", "sysroot"]))?;
    let version = tools::output(Command::new("rustc").arg("-vV"))?;
    let commit = version.lines().find_map(|line| line.strip_prefix("commit-hash: "));
    let standard = format!("/rustc/{}", commit.unwrap_or_default());
    let sources = Path::new(sysroot.trim()).join("lib/rustlib/src/rust");
    let mut paths = vec![(root.to_owned(), "/undercroft"), (sources, &standard)];
    // The name of a registry's folder depends on the mirror.
    let folders = std::fs::read_dir(registries).into_iter().flatten().flatten();
    paths.extend(folders.map(|folder| (folder.path(), "/crates")));
    paths.sort();
    let flag =
        |(from, to): &(PathBuf, &str)| format!("--remap-path-prefix={}={to}", from.display());
    Ok(paths.iter().map(flag).collect())
}

/// The loader and the libraries that a program needs; none for a static one.
pub(super) fn shared_libraries(program: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let headers = tools::output(tools::command("readelf").arg("--program-headers").arg(program))?;
    if !headers.contains("INTERP") {
        return Ok(Vec::new());
    }
    let listing = tools::output(tools::command("ldd").arg(program))?;
    let mut libraries = Vec::new();
    for line in listing.lines().filter(|line| !line.contains("linux-vdso")) {
        let path = line.split_whitespace().find(|word| word.starts_with('/'));
        match path.filter(|path| KNOWN_LIBRARIES.iter().any(|known| path.contains(known))) {
            Some(path) => libraries.push(PathBuf::from(path)),
            None => bail!("the program needs a library that no package declares: {}", line.trim()),
        }
    }
    Ok(libraries)
}
