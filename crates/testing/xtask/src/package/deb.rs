//! Builds the Debian package with `dpkg-deb`. Its scripts are in `packaging/deb`.

use std::path::PathBuf;

use super::payload::{Payload, SETTINGS};
use super::tree::{self, FileTree};
use super::{DESCRIPTION, ReleaseBuild, SUMMARY, VERSION, components, tools};

pub(super) fn build(build: &ReleaseBuild, payload: &Payload) -> anyhow::Result<PathBuf> {
    let tree = build.tree("deb")?;
    payload.install(&tree, "usr", "vendor-completions")?;
    payload.install_service(build, &tree)?;
    // Systems that exclude documentation keep the file of this name.
    let folder = tree.root().join("usr/share/doc/undercroft");
    let licences = ["LICENSE", "THIRD-PARTY-LICENSES"].map(|name| tools::read(&folder.join(name)));
    let licences = licences.into_iter().collect::<anyhow::Result<Vec<_>>>()?;
    tree.write("usr/share/doc/undercroft/copyright", &licences.join("\n"))?;

    // A tilde sorts a pre-release before its release.
    let version = VERSION.replace('-', "~");
    let files = tree::files_below(tree.root())?;
    tree.copy("DEBIAN", &build.source("deb"))?;
    tree.write("DEBIAN/control", &control(build, payload, &version, &files)?)?;
    tree.write("DEBIAN/conffiles", &format!("/{SETTINGS}\n"))?;
    tree.write("DEBIAN/md5sums", &md5sums(&tree, &files)?)?;
    tree.normalise()?;

    let artefact = build.staging.join(format!("undercroft_{version}_{}.deb", build.architecture));
    let mut dpkg = tools::command("dpkg-deb");
    dpkg.env("SOURCE_DATE_EPOCH", build.epoch.to_string());
    dpkg.args(["--root-owner-group", if build.is_fast { "-Znone" } else { "-Zxz" }, "--build"]);
    tools::output(dpkg.arg(tree.root()).arg(&artefact))?;
    Ok(artefact)
}

fn control(
    build: &ReleaseBuild,
    payload: &Payload,
    version: &str,
    files: &[PathBuf],
) -> anyhow::Result<String> {
    let mut depends = "systemd | systemd-standalone-sysusers | systemd-sysusers".to_owned();
    if !payload.shared_libraries.is_empty() {
        let libc = components::debian_version("libc6")?;
        let upstream = libc.split('-').next().unwrap_or(&libc);
        depends += &format!(", libc6 (>= {upstream}), libgcc-s1");
    }
    let sizes = files.iter().map(|file| Ok(file.metadata()?.len().div_ceil(1024)));
    let size_kib = sizes.sum::<std::io::Result<u64>>()?;
    let architecture = build.architecture;
    Ok(format!(
        "Package: undercroft\n\
         Version: {version}\n\
         Architecture: {architecture}\n\
         Maintainer: The Undercroft project\n\
         Installed-Size: {size_kib}\n\
         Depends: {depends}\n\
         Recommends: ca-certificates\n\
         Section: net\n\
         Priority: optional\n\
         Description: {SUMMARY}\n {DESCRIPTION}\n"
    ))
}

/// The list that `dpkg --verify` reads; dpkg tracks the settings file by itself.
fn md5sums(tree: &FileTree, files: &[PathBuf]) -> anyhow::Result<String> {
    let paths = files.iter().filter_map(|file| file.strip_prefix(tree.root()).ok());
    let paths = paths.filter(|path| !path.ends_with(SETTINGS));
    tools::output(tools::command("md5sum").current_dir(tree.root()).args(paths))
}
