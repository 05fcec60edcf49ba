//! The files that several artefacts share: the stripped program, the texts that it prints, licences and SBOM.

use std::path::{Path, PathBuf};

use anyhow::Context as _;

use super::components::{ComponentList, ThirdParty};
use super::tree::FileTree;
use super::{ReleaseBuild, binary, licences, sbom, tools};

/// The settings file of the .deb and the .rpm.
pub(super) const SETTINGS: &str = "etc/undercroft/undercroft.toml";
/// The manual and the pages that it links to. They keep their paths, which help texts and errors cite.
pub(super) const MANUAL: [&str; 8] = [
    "docs",
    "deploy/grafana",
    "deploy/prometheus",
    "README.md",
    "CHANGELOG.md",
    "SECURITY.md",
    "ARCHITECTURE.md",
    "CONTRIBUTING.md",
];
/// The template's line for the drives, and the only setting that the packages make in its place.
const DATA_TEMPLATE: &str = "\n#data = [\"DIR\"]\n";
const DATA_SETTING: &str = "
# Choose the drives before the first start. The user \"undercroft\" must own them.
data = [\"/var/lib/undercroft\"]
";
const SECRETS_NOTE: &str = "# All users can read this file: put keys and passwords into undercroft.env, with mode 600.\n\n";

/// The shared files, ready to be copied into a tree.
pub(super) struct Payload {
    pub(super) program: PathBuf,
    /// Empty for a static program.
    pub(super) shared_libraries: Vec<PathBuf>,
    pub(super) components: ComponentList,
    manual: PathBuf,
    repository: PathBuf,
}

impl Payload {
    pub(super) fn stage(
        build: &ReleaseBuild,
        unstripped: &Path,
        components: ComponentList,
    ) -> anyhow::Result<Self> {
        let tree = build.tree("payload")?;
        let program = tree.place("undercroft")?;
        tools::output(tools::command("strip").arg("-o").arg(&program).arg(unstripped))?;
        tree.normalise()?;
        let payload = Self {
            shared_libraries: binary::shared_libraries(&program)?,
            program,
            components,
            manual: tree.place("undercroft.1.gz")?,
            repository: build.repository.clone(),
        };
        tree.write("undercroft.1", &payload.printed(&["manual"])?)?;
        build.gzip(&tree.place("undercroft.1")?, &payload.manual)?;
        Ok(payload)
    }

    fn printed(&self, arguments: &[&str]) -> anyhow::Result<String> {
        tools::output(tools::command(&self.program).args(arguments))
            .context("the program must be an undercroft of this version that runs on this machine")
    }

    /// Installs the program and its documents under `prefix`. Distributions differ in the folder of zsh's completions.
    pub(super) fn install(&self, tree: &FileTree, prefix: &str, zsh: &str) -> anyhow::Result<()> {
        tree.copy(format!("{prefix}/bin/undercroft"), &self.program)?;
        tree.copy(format!("{prefix}/share/man/man1/undercroft.1.gz"), &self.manual)?;
        let completions = [
            ("bash", "bash-completion/completions/undercroft"),
            ("fish", "fish/vendor_completions.d/undercroft.fish"),
            ("zsh", &format!("zsh/{zsh}/_undercroft")),
        ];
        for (shell, path) in completions {
            tree.write(&format!("{prefix}/share/{path}"), &self.printed(&["completions", shell])?)?;
        }
        for path in MANUAL {
            tree.copy(
                format!("{prefix}/share/doc/undercroft/{path}"),
                &self.repository.join(path),
            )?;
        }
        self.install_notices(tree, prefix, &[])
    }

    /// Installs the licences and the SBOM of the program and of `others`.
    pub(super) fn install_notices<'a>(
        &'a self,
        tree: &FileTree,
        prefix: &str,
        others: impl IntoIterator<Item = &'a ThirdParty>,
    ) -> anyhow::Result<()> {
        let components: Vec<_> = self.components.program.iter().chain(others).collect();
        let folder = format!("{prefix}/share/doc/undercroft");
        tree.copy(format!("{folder}/LICENSE"), &self.repository.join("LICENSE"))?;
        tree.write(&format!("{folder}/THIRD-PARTY-LICENSES"), &licences::render(&components))?;
        tree.write(&format!("{folder}/sbom.cdx.json"), &sbom::render(&components))
    }

    /// Installs the unit, its user and its settings.
    pub(super) fn install_service(
        &self,
        build: &ReleaseBuild,
        tree: &FileTree,
    ) -> anyhow::Result<()> {
        let unit = build.source("undercroft.service");
        tree.copy("usr/lib/systemd/system/undercroft.service", &unit)?;
        tree.copy("usr/lib/sysusers.d/undercroft.conf", &build.source("sysusers.conf"))?;
        let template = self.printed(&["config", "template"])?;
        let (before, after) =
            template.split_once(DATA_TEMPLATE).context("the template has no line for `data`")?;
        tree.write(SETTINGS, &[SECRETS_NOTE, before, DATA_SETTING, after].concat())
    }
}
