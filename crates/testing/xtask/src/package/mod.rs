//! `cargo xtask package`: builds every artefact of a release, and their checksums.
//!
//! Each artefact stages a tree of files and hands it to the format's own tool: GNU tar, `dpkg-deb` or `rpmbuild`. The same commit
//! and the same versions of the tools give the same bytes, because no time, owner, path or order of the build machine enters a file.
//! The machine must run Debian or a derivative, which supplies the C library, certificates and time zones with their licences.

mod binary;
mod compat;
mod components;
mod deb;
mod image;
mod licences;
mod payload;
mod rpm;
mod sbom;
#[cfg(test)]
mod tests;
mod tools;
mod tree;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, bail};
use clap::Args;

use payload::Payload;
use tree::FileTree;

const VERSION: &str = env!("CARGO_PKG_VERSION");
const SUMMARY: &str = "Store for S3 objects and DynamoDB tables on your own disks";
const DESCRIPTION: &str =
    "Undercroft erasure-codes objects over drives and replicates its metadata.";
const CHART: &str = "deploy/helm/undercroft";
const CHECKSUMS: &str = "SHA256SUMS";

/// Options of `cargo xtask package`.
#[derive(Args, Clone)]
pub(crate) struct PackageArgs {
    /// Package this program instead of building a static one with the dist profile.
    #[arg(long, value_name = "PATH")]
    binary: Option<PathBuf>,
    /// Folder for the artefacts. [default: target/package]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Time of all files, in seconds since 1970. [default: the time of the last commit]
    #[arg(long, value_name = "SECONDS", env = "SOURCE_DATE_EPOCH")]
    epoch: Option<u64>,
    /// Compress little or not at all.
    #[arg(long)]
    fast: bool,
}

/// The inputs that all artefacts share.
struct ReleaseBuild {
    repository: PathBuf,
    /// Folder for the staged trees and the unfinished artefacts.
    staging: PathBuf,
    /// Time of all files, in seconds since 1970.
    epoch: u64,
    is_fast: bool,
    /// The processor's name in Debian and in images.
    architecture: &'static str,
}

impl ReleaseBuild {
    /// An empty tree in the staging folder.
    fn tree(&self, name: &str) -> anyhow::Result<FileTree> {
        FileTree::create(self.staging.join(name), self.epoch)
    }

    /// The path of a file in `packaging/`.
    fn source(&self, name: &str) -> PathBuf {
        self.repository.join("packaging").join(name)
    }

    /// The path of an artefact for this processor, before it moves to the output folder.
    fn artefact(&self, extension: &str) -> PathBuf {
        self.staging.join(format!("undercroft-{VERSION}-linux-{}.{extension}", self.architecture))
    }

    fn gzip(&self, plain: &Path, compressed: &Path) -> anyhow::Result<()> {
        let mut gzip = tools::command("gzip");
        gzip.args(["--no-name", "--stdout", if self.is_fast { "-1" } else { "-9" }]).arg(plain);
        tools::output(gzip.stdout(std::fs::File::create(compressed)?)).map(drop)
    }
}

/// Builds the artefacts, and moves them to the output folder once all are complete.
pub(crate) fn run(root: &Path, args: &PackageArgs) -> anyhow::Result<()> {
    let architecture = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => bail!("packages exist for x86_64 and aarch64, not for {other}; use make install"),
    };
    let out = std::path::absolute(args.out.clone().unwrap_or_else(|| root.join("target/package")))?;
    let build = ReleaseBuild {
        repository: root.to_owned(),
        staging: out.join(".staging"),
        epoch: args.epoch.map_or_else(|| commit_time(root), Ok)?,
        is_fast: args.fast,
        architecture,
    };
    // Whatever can be missing fails here, before the long build.
    for tool in ["dpkg-deb", "rpmbuild", "strip"] {
        tools::output(tools::command(tool).arg("--version"))?;
    }
    let components = components::collect(root)?;
    let program = args.binary.clone().map_or_else(|| binary::build_static(&build), Ok)?;

    if build.staging.exists() {
        std::fs::remove_dir_all(&build.staging).context("the last run's staging folder")?;
    }
    let payload = Payload::stage(&build, &program, components)?;
    let mut artefacts = vec![
        tarball(&build, &payload)?,
        deb::build(&build, &payload)?,
        rpm::build(&build, &payload)?,
    ];
    artefacts.extend(image::build(&build, &payload)?);
    artefacts.push(chart(&build)?);
    publish(artefacts, &out)?;
    Ok(std::fs::remove_dir_all(&build.staging)?)
}

fn commit_time(root: &Path) -> anyhow::Result<u64> {
    let mut git = Command::new("git");
    git.args(["log", "-1", "--no-show-signature", "--format=%ct"]).current_dir(root);
    let time = tools::output(&mut git).context("outside a git checkout, set SOURCE_DATE_EPOCH")?;
    Ok(time.trim().parse()?)
}

/// One folder with the layout of a prefix such as `/usr/local`.
fn tarball(build: &ReleaseBuild, payload: &Payload) -> anyhow::Result<PathBuf> {
    let tree = build.tree("tarball")?;
    let prefix = format!("undercroft-{VERSION}");
    payload.install(&tree, &prefix, "site-functions")?;
    let artefact = build.artefact("tar.gz");
    build.gzip(&tree.archive()?, &artefact)?;
    Ok(artefact)
}

/// The Helm chart, in the layout that `helm package` writes.
fn chart(build: &ReleaseBuild) -> anyhow::Result<PathBuf> {
    let tree = build.tree("chart")?;
    tree.copy("undercroft", &build.repository.join(CHART))?;
    tree.copy("undercroft/LICENSE", &build.repository.join("LICENSE"))?;
    let artefact = build.staging.join(format!("undercroft-{VERSION}.tgz"));
    build.gzip(&tree.archive()?, &artefact)?;
    Ok(artefact)
}

fn publish(mut artefacts: Vec<PathBuf>, out: &Path) -> anyhow::Result<()> {
    artefacts.sort();
    let mut checksums = String::new();
    for artefact in artefacts {
        let name = artefact.file_name().context("an artefact has a name")?;
        checksums += &format!("{}  {}\n", tools::sha256(&artefact)?, name.display());
        let published = out.join(name);
        std::fs::rename(&artefact, &published)?;
        println!("{:6.1} MB  {}", published.metadata()?.len() as f64 / 1e6, published.display());
    }
    Ok(std::fs::write(out.join(CHECKSUMS), checksums)?)
}
