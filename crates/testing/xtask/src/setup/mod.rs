//! Installs the tools that tests and linters drive: clients, a browser, outside servers, and programs that inspect
//! packages. It installs only the wanted tools that are missing, and lists them first.

mod install;
mod tools;

use std::collections::BTreeSet;
use std::io::BufRead;
use std::path::Path;

use anyhow::bail;
use clap::Args;

use crate::groups::GroupTable;
use install::{is_attended, is_root, runs};
use tools::{SOAK_ONLY, TOOLS, Tool};

/// Options of `cargo xtask setup`.
#[derive(Args, Clone)]
pub(crate) struct SetupArgs {
    /// Install these tools. [default: those of all groups and of the linters]
    tools: Vec<String>,
    /// Install the tools of this group of tests.
    #[arg(long = "group", value_name = "NAME")]
    groups: Vec<String>,
    /// Install every tool, including those that only `make soak` needs.
    #[arg(long, conflicts_with_all = ["tools", "groups"])]
    soak: bool,
}

/// The names of some tools.
pub(crate) type ToolNames<'a> = BTreeSet<&'a str>;

/// The names of all tools that can be installed.
pub(crate) fn all_tools() -> ToolNames<'static> {
    TOOLS.iter().map(|tool| tool.name).collect()
}

/// Runs `cargo xtask setup`.
pub(crate) fn run(root: &Path, args: &SetupArgs) -> anyhow::Result<()> {
    let table = GroupTable::read(root)?;
    let groups = table.select(&args.groups)?;
    let mut wanted: ToolNames<'_> = args.tools.iter().map(String::as_str).collect();
    wanted.extend(groups.iter().flat_map(|group| table.tools_of(group)));
    if wanted.is_empty() {
        wanted = all_tools();
        wanted.retain(|name| args.soak || *name != SOAK_ONLY);
    }
    MissingTools::among(root, &wanted)?.confirm()?.install()
}

/// Wanted tools that this machine lacks.
pub(crate) struct MissingTools<'a> {
    root: &'a Path,
    tools: Vec<&'static Tool>,
}

/// Missing tools whose installation asks no further question, so it can run during a build.
pub(crate) struct ConfirmedTools<'a>(MissingTools<'a>);

impl<'a> MissingTools<'a> {
    /// # Errors
    /// When a name is unknown.
    pub(crate) fn among(root: &'a Path, wanted: &ToolNames<'_>) -> anyhow::Result<Self> {
        let known = all_tools();
        if let Some(name) = wanted.iter().find(|name| !known.contains(**name)) {
            bail!("there is no tool `{name}`; the tools are {}", Vec::from_iter(known).join(", "));
        }
        let is_missing = |tool: &&Tool| wanted.contains(tool.name) && !tool.is_installed(root);
        Ok(Self { root, tools: TOOLS.iter().filter(is_missing).collect() })
    }

    /// Lists the tools. On a terminal it asks for consent, and for sudo's password if a tool needs root.
    ///
    /// # Errors
    /// When the user declines.
    pub(crate) fn confirm(self) -> anyhow::Result<ConfirmedTools<'a>> {
        if self.tools.is_empty() {
            return Ok(ConfirmedTools(self));
        }
        eprint!("These tools are missing (`make check` runs without them):\n{}", self.listing());
        if is_attended() && !agrees(std::io::stdin().lock())? {
            bail!("nothing was installed");
        }
        let packages = self.system_packages();
        if !packages.is_empty() {
            // The installation reports a refusal, after it has installed the tools that need no root.
            let _ = install::as_root(&packages.join(" "));
        }
        Ok(ConfirmedTools(self))
    }

    /// Says how to get the tools, after a run that has skipped tests.
    pub(crate) fn advice(&self) -> String {
        let mut text = String::new();
        if !self.tools.is_empty() {
            let names: Vec<_> = self.tools.iter().map(|tool| tool.name).collect();
            text += &format!("`cargo xtask setup {}` installs these tools:\n", names.join(" "));
            text += &self.listing();
        }
        let packages = self.system_packages();
        if !packages.is_empty() && !is_root() {
            text += "Without sudo, ask an administrator to run this, or its equivalent outside Debian:\n";
            text += &format!("  apt-get update && apt-get install {}\n", packages.join(" "));
        }
        let needs_micromamba = self.tools.iter().any(|tool| tool.uses_micromamba());
        if needs_micromamba && !runs("micromamba", &["--version"]) {
            text += "Put micromamba on the search path first. It needs no root: https://mamba.readthedocs.io\n";
        }
        if !is_root() {
            text += "Tests that mount file systems or create networks run only as root.\n";
        }
        text
    }

    fn listing(&self) -> String {
        self.tools.iter().map(|tool| format!("  {}\n", tool.describe())).collect()
    }

    fn system_packages(&self) -> Vec<&'static str> {
        self.tools.iter().filter_map(|tool| tool.system_package()).collect()
    }
}

impl ConfirmedTools<'_> {
    /// Installs as many of the tools as it can.
    ///
    /// # Errors
    /// When a tool is still missing; the message says what to do for each.
    pub(crate) fn install(self) -> anyhow::Result<()> {
        let MissingTools { root, tools } = self.0;
        let mut results = Vec::new();
        let packages: Vec<_> = tools.iter().filter_map(|tool| tool.plain_package()).collect();
        if !packages.is_empty() {
            results.push(install::apt_install(&packages));
        }
        let others = tools.iter().filter(|tool| tool.plain_package().is_none());
        results.extend(others.map(|tool| tool.install(root)));
        let errors = results.into_iter().filter_map(Result::err);
        let errors: Vec<_> = errors.map(|error| format!("{error:#}")).collect();
        if !errors.is_empty() {
            bail!("tools are missing:\n  {}", errors.join("\n  "));
        }
        Ok(())
    }
}

fn agrees(mut input: impl BufRead) -> std::io::Result<bool> {
    eprint!("Install them? [y/N] ");
    let mut answer = String::new();
    input.read_line(&mut answer)?;
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pinned_folder_is_wanted_in_its_scope_until_it_has_its_versions() {
        let root = soak::scratch();
        let root = root.path();
        let missing = |wanted: &[&str]| -> Vec<&str> {
            let found = MissingTools::among(root, &wanted.iter().copied().collect()).unwrap();
            found.tools.iter().map(|tool| tool.name).collect()
        };
        assert!(missing(&[]).is_empty());
        assert_eq!(missing(&["tofu"]), ["tofu"]);
        assert!(MissingTools::among(root, &["tofo"].into()).is_err());

        let tool = tools::pinned("a", tools::Pins::Conda("a=2"));
        std::fs::create_dir_all(root.join(".servers/a")).unwrap();
        for (stamp, is_installed) in [("a=1", false), ("a=2", true)] {
            std::fs::write(root.join(".servers/a/installed.txt"), stamp).unwrap();
            assert_eq!(tool.is_installed(root), is_installed, "{stamp}");
        }
    }

    #[test]
    fn only_a_yes_installs() {
        let agrees = |answer: &str| super::agrees(answer.as_bytes()).expect("it is read");
        assert_eq!(
            ["y\n", " Yes\n", "\n", "no\n", ""].map(agrees),
            [true, true, false, false, false]
        );
    }
}
