//! Lists the third-party code and data in the artefacts: the input of the licence file and of the SBOM.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;
use serde::Deserialize;

use super::{licences, tools};

/// A library or a set of data.
pub(super) struct ThirdParty {
    pub(super) name: String,
    pub(super) version: String,
    /// The package URL, by which scanners look up vulnerabilities.
    pub(super) purl: String,
    /// An SPDX expression.
    pub(super) licence: String,
    /// The texts of its licences and notices.
    pub(super) texts: Vec<String>,
    /// The checksum of a crate's archive.
    pub(super) sha256: Option<String>,
}

/// Everything of others that the artefacts contain.
pub(super) struct ComponentList {
    /// Crates, Rust's standard library and the C libraries.
    pub(super) program: Vec<ThirdParty>,
    /// Data that only the image has.
    pub(super) image_data: Vec<ThirdParty>,
}

#[derive(Deserialize)]
struct CargoMetadata {
    packages: Vec<CargoPackage>,
}

#[derive(Deserialize)]
struct CargoPackage {
    name: String,
    version: String,
    license: Option<String>,
    authors: Vec<String>,
    /// Absent for the crates of this workspace.
    source: Option<String>,
    manifest_path: PathBuf,
}

pub(super) fn collect(root: &Path) -> anyhow::Result<ComponentList> {
    let mut program = crates(root)?;
    program.push(standard_library()?);
    program.push(debian_package("libc6", "LGPL-2.1-or-later", &["LGPL-2.1"])?);
    program.push(debian_package(
        "libgcc-s1",
        "GPL-3.0-or-later WITH GCC-exception-3.1",
        &["GPL-3"],
    )?);
    let image_data = vec![
        debian_package("ca-certificates", "MPL-2.0", &[])?,
        debian_package("tzdata", "LicenseRef-public-domain", &[])?,
    ];
    Ok(ComponentList { program, image_data })
}

/// The crates that the program links. `cargo tree` selects them, because `cargo metadata` also resolves the features of tests.
fn crates(root: &Path) -> anyhow::Result<Vec<ThirdParty>> {
    let mut tree = tools::cargo(root);
    tree.args(["tree", "--locked", "-p", "undercroft", "--edges", "normal,no-proc-macro"]);
    let tree = tools::output(tree.args(["--prefix", "none", "--color", "never"]))?;
    let linked: BTreeSet<(&str, &str)> = tree
        .lines()
        .filter_map(|line| line.split_once(" v"))
        .filter_map(|(name, rest)| Some((name, rest.split(' ').next()?)))
        .collect();
    let metadata = ["metadata", "--locked", "--format-version=1", "--filter-platform=host-tuple"];
    let metadata: CargoMetadata =
        serde_json::from_str(&tools::output(tools::cargo(root).args(metadata))?)?;
    let lock = tools::read(&root.join("Cargo.lock"))?;
    let checksums = checksums(&lock);

    let mut crates = Vec::new();
    for package in metadata.packages.iter().filter(|package| package.source.is_some()) {
        let (name, version) = (package.name.as_str(), package.version.as_str());
        if !linked.contains(&(name, version)) {
            continue;
        }
        let licence = package.license.as_ref().with_context(|| format!("{name} has no licence"))?;
        // Old manifests write a slash for OR.
        let licence = licence.split('/').map(str::trim).collect::<Vec<_>>().join(" OR ");
        let texts = licences::of_crate(
            &package.manifest_path.with_file_name(""),
            &licence,
            &package.authors,
        )
        .with_context(|| format!("the licence of {name} {version}"))?;
        crates.push(ThirdParty {
            name: name.to_owned(),
            version: version.to_owned(),
            purl: format!("pkg:cargo/{name}@{}", version.replace('+', "%2B")),
            licence,
            texts,
            sha256: checksums.get(&(name, version)).map(|&sum| sum.to_owned()),
        });
    }
    crates.sort_by(|a, b| a.purl.cmp(&b.purl));
    Ok(crates)
}

/// The checksums in `Cargo.lock`, by name and version.
fn checksums(lock: &str) -> BTreeMap<(&str, &str), &str> {
    fn field<'a>(package: &'a str, name: &str) -> Option<&'a str> {
        package.lines().find_map(|line| line.strip_prefix(name)?.split('"').nth(1))
    }
    let entry =
        |text| Some(((field(text, "name")?, field(text, "version")?), field(text, "checksum")?));
    lock.split("[[package]]").filter_map(entry).collect()
}

fn standard_library() -> anyhow::Result<ThirdParty> {
    let version = tools::output(Command::new("rustc").arg("--version"))?;
    let version = version.split(' ').nth(1).context("rustc names no version")?;
    let licence = "MIT OR Apache-2.0";
    Ok(ThirdParty {
        name: "rust-std".to_owned(),
        version: version.to_owned(),
        purl: format!("pkg:generic/rust-std@{version}"),
        licence: licence.to_owned(),
        texts: licences::standard_texts(licence, &["The Rust Project Developers".to_owned()])?,
        sha256: None,
    })
}

/// A package of the build machine. `common` names the texts that its copyright file only refers to.
pub(super) fn debian_package(
    name: &str,
    licence: &str,
    common: &[&str],
) -> anyhow::Result<ThirdParty> {
    let version = debian_version(name)?;
    let system = tools::read(Path::new("/etc/os-release"))?;
    let vendor = system.lines().find_map(|line| line.strip_prefix("ID=")).unwrap_or("debian");
    let mut texts = vec![tools::read(&Path::new("/usr/share/doc").join(name).join("copyright"))?];
    for text in common {
        texts.push(licences::common_text(text)?);
    }
    Ok(ThirdParty {
        name: name.to_owned(),
        purl: format!(
            "pkg:deb/{}/{name}@{}",
            vendor.trim_matches('"'),
            version.replace('+', "%2B")
        ),
        version,
        licence: licence.to_owned(),
        texts,
        sha256: None,
    })
}

/// The installed version of a package.
pub(super) fn debian_version(name: &str) -> anyhow::Result<String> {
    let mut query = tools::command("dpkg-query");
    let versions = tools::output(query.args(["--show", "--showformat=${Version}\n", name]))?;
    let version = versions.lines().find(|version| !version.is_empty());
    Ok(version.with_context(|| format!("{name} is missing: run `cargo xtask setup`"))?.to_owned())
}
