//! The workspace as the rules see it: manifests from `cargo metadata`, and the text of every file of ours.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, bail};
use serde::Deserialize;

use super::lexer::{self, Source};

/// The folder of the manual.
pub(super) const MANUAL_FOLDER: &str = "docs/";

/// Everything the rules look at.
pub(super) struct Workspace {
    /// Its folder.
    pub(super) root: PathBuf,
    /// The crates.
    pub(super) packages: Vec<Package>,
    /// All text files of ours.
    pub(super) files: Vec<SourceFile>,
}

/// A crate.
#[derive(Deserialize)]
pub(super) struct Package {
    /// Its name, which is also its folder's.
    pub(super) name: String,
    pub(super) description: Option<String>,
    /// What it depends on.
    pub(super) dependencies: Vec<Dependency>,
    pub(super) targets: Vec<BuildTarget>,
    manifest_path: String,
}

impl Package {
    pub(super) fn place(&self) -> CratePlace<'_> {
        CratePlace::of(self.manifest_path.trim_end_matches("/Cargo.toml"))
    }

    /// Its folder, from the workspace's root.
    pub(super) fn folder(&self) -> String {
        let CratePlace { layer, name } = self.place();
        format!("crates/{layer}/{name}")
    }

    /// Its manifest, from the workspace's root.
    pub(super) fn manifest(&self) -> String {
        format!("{}/Cargo.toml", self.folder())
    }
}

/// A library, program, test or example of a crate.
#[derive(Deserialize)]
pub(super) struct BuildTarget {
    pub(super) kind: Vec<String>,
    /// Whether cargo builds a test program from it.
    pub(super) test: bool,
}

/// The last two parts of a crate's folder.
#[derive(Clone, Copy)]
pub(super) struct CratePlace<'a> {
    pub(super) layer: &'a str,
    pub(super) name: &'a str,
}

impl<'a> CratePlace<'a> {
    pub(super) fn of(folder: &'a str) -> Self {
        let mut parts = folder.rsplit('/');
        let name = parts.next().unwrap_or_default();
        let layer = parts.next().unwrap_or_default();
        Self { layer, name }
    }
}

/// An entry of a manifest's dependency tables.
#[derive(Deserialize)]
pub(super) struct Dependency {
    /// The package's name.
    pub(super) name: String,
    /// `None` for normal ones, else `dev` or `build`.
    pub(super) kind: Option<String>,
    /// Folder, for crates of this workspace.
    pub(super) path: Option<String>,
}

impl Dependency {
    /// Whether it is of this workspace.
    pub(super) fn is_ours(&self) -> bool {
        self.path.is_some()
    }

    /// `None` for an outside library.
    pub(super) fn place(&self) -> Option<CratePlace<'_>> {
        self.path.as_deref().map(CratePlace::of)
    }

    /// Whether only tests use it.
    pub(super) fn is_dev(&self) -> bool {
        self.kind.as_deref() == Some("dev")
    }
}

/// A text file.
pub(super) struct SourceFile {
    /// Path from the workspace's root, with `/`.
    pub(super) path: String,
    /// Its text.
    pub(super) text: String,
}

impl SourceFile {
    /// Whether it is a page of the manual.
    pub(super) fn is_manual(&self) -> bool {
        self.path.starts_with(MANUAL_FOLDER) && self.path.ends_with(".md")
    }

    /// Whether it is Rust.
    pub(super) fn is_rust(&self) -> bool {
        self.path.ends_with(".rs")
    }

    /// Whether the whole file is a test or a benchmark: by its folder, or by the name that a
    /// `#[cfg(test)] mod …;` conventionally has.
    pub(super) fn is_test(&self) -> bool {
        let folders = ["/tests/", "/benches/", "/fuzz/", "/examples/"];
        folders.iter().any(|folder| self.path.contains(folder))
            || self.path.ends_with("/tests.rs")
            || self.path.ends_with("_tests.rs")
            || self.path.starts_with("crates/testing/conformance/")
            || self.path.starts_with("crates/testing/servers/")
            || self.path.starts_with("crates/testing/soak/")
    }
}

/// A Rust file of a crate that is no test, scanned.
pub(super) struct ProductionFile<'a> {
    /// Path from the workspace's root.
    pub(super) path: &'a str,
    /// The crate's name.
    pub(super) package: &'a str,
    pub(super) source: Source,
}

impl<'a> ProductionFile<'a> {
    /// Scans the `text` of the file at `path`.
    pub(super) fn new(path: &'a str, text: &str) -> Self {
        Self { path, package: path.split('/').nth(2).unwrap_or(path), source: lexer::scan(text) }
    }
}

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

impl Workspace {
    /// Reads it.
    pub(super) fn load(root: &Path) -> anyhow::Result<Self> {
        let program = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
        let output = Command::new(program)
            .args(["metadata", "--no-deps", "--format-version", "1", "--offline"])
            .current_dir(root)
            .output()
            .context("cargo metadata")?;
        if !output.status.success() {
            bail!("cargo metadata: {}", String::from_utf8_lossy(&output.stderr));
        }
        let metadata: Metadata = serde_json::from_slice(&output.stdout)?;
        let mut files = Vec::new();
        collect(root, root, &mut files)?;
        files.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(Self { root: root.to_owned(), packages: metadata.packages, files })
    }

    /// Scans the production code of all crates.
    pub(super) fn production_files(&self) -> Vec<ProductionFile<'_>> {
        let files = self.files.iter().filter(|file| file.path.starts_with("crates/"));
        let files = files.filter(|file| file.is_rust() && !file.is_test());
        files.map(|file| ProductionFile::new(&file.path, &file.text)).collect()
    }

    /// The file at `path`, if there is one.
    pub(super) fn file(&self, path: &str) -> Option<&SourceFile> {
        self.files.iter().find(|file| file.path == path)
    }
}

const SKIPPED: [&str; 8] = [
    ".git",
    ".servers",
    ".venv",
    "node_modules",
    "target",
    "undercroft-data",
    "corpus",
    "artifacts",
];
const TEXT: [&str; 8] = [".rs", ".toml", ".md", ".sh", ".py", ".txt", "Makefile", ".ci/run"];
/// Every file in these folders is text.
const TEXT_FOLDERS: [&str; 3] = [".github/", "deploy/", "packaging/"];

fn collect(root: &Path, folder: &Path, files: &mut Vec<SourceFile>) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(folder).with_context(|| folder.display().to_string())? {
        let path = entry?.path();
        let name = path.file_name().and_then(|n| n.to_str()).unwrap_or_default();
        if SKIPPED.contains(&name) {
            continue;
        }
        if path.is_dir() {
            collect(root, &path, files)?;
            continue;
        }
        let relative = path.strip_prefix(root)?.to_string_lossy().replace('\\', "/");
        if TEXT.iter().any(|end| relative.ends_with(end))
            || TEXT_FOLDERS.iter().any(|folder| relative.starts_with(folder))
        {
            // A file that vanishes between the listing and here was somebody's temporary file.
            if let Ok(text) = std::fs::read_to_string(&path) {
                files.push(SourceFile { path: relative, text });
            }
        }
    }
    Ok(())
}
