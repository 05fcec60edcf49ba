//! Builds the RPM package with `rpmbuild` from `packaging/undercroft.spec`.

use std::path::PathBuf;

use super::payload::Payload;
use super::{DESCRIPTION, ReleaseBuild, SUMMARY, VERSION, tools};

pub(super) fn build(build: &ReleaseBuild, payload: &Payload) -> anyhow::Result<PathBuf> {
    let tree = build.tree("rpm")?;
    payload.install(&tree, "usr", "site-functions")?;
    payload.install_service(build, &tree)?;
    tree.normalise()?;

    // A tilde sorts a pre-release before its release.
    let version = VERSION.replace('-', "~");
    let name = format!("undercroft-{version}-1.{}.rpm", std::env::consts::ARCH);
    let home = build.tree("rpmbuild")?;
    let macros = [
        ("undercroft_version", &*version),
        ("undercroft_summary", SUMMARY),
        ("undercroft_description", DESCRIPTION),
        ("undercroft_files", &tree.root().to_string_lossy()),
        ("_topdir", &home.root().to_string_lossy()),
        ("_tmppath", &home.root().to_string_lossy()),
        ("_rpmdir", &build.staging.to_string_lossy()),
        ("_rpmfilename", &name),
        ("_binary_payload", if build.is_fast { "w0.gzdio" } else { "w6.xzdio" }),
        ("_buildhost", "localhost"),
        ("use_source_date_epoch_as_buildtime", "1"),
        ("clamp_mtime_to_source_date_epoch", "1"),
    ];
    let mut rpmbuild = tools::command("rpmbuild");
    // Another home keeps the caller's macros and database out of the build.
    rpmbuild.env("HOME", home.root()).env("SOURCE_DATE_EPOCH", build.epoch.to_string());
    for (name, value) in macros {
        rpmbuild.arg("--define").arg(format!("{name} {value}"));
    }
    tools::output(rpmbuild.args(["-bb", "--nodeps"]).arg(build.source("undercroft.spec")))?;
    Ok(build.staging.join(name))
}
