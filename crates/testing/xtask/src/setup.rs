//! Installs what the tests drive: S3 clients, a browser, an ACME CA, the servers that metadata engines use, and the tools that build and
//! inspect packages. Does nothing when all is there.
//!
//! Debian packages for the clients that are programs and for PostgreSQL, a Python environment in `.venv` with the
//! versions pinned in `crates/testing/conformance/requirements.txt` for those that are Python. Of etcd, NATS, nginx, slapd and promtool only the
//! programs are needed: their packages are unpacked into `.servers` and not installed. Debian lacks helm, actionlint, MongoDB, MinIO, mc, Garage
//! and SeaweedFS, so they come from conda-forge, as does Node unless the machine has a recent one.
//! The programs of the manual's page on clients each get a folder in `.servers`, at the versions that the page names.
//! npm installs the console's checkers into `node_modules`. The machine's configuration chooses the mirrors.
//!
//! No server is started or left to be started by the system: the tests start their own, on ports and in directories
//! that go away.

use std::io::{BufRead, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, bail};

/// Debian packages, each with one of its programs and an argument that makes the program succeed at once.
const PROGRAMS: [(&str, &str, &str); 13] = [
    ("chromium", "chromium", "--version"),
    ("chromium-headless-shell", "chromium-headless-shell", "--version"),
    ("curl", "curl", "--version"),
    ("iproute2", "ip", "-V"),
    ("openssl", "openssl", "version"),
    ("pebble", "pebble", "-help"),
    ("rclone", "rclone", "version"),
    ("restic", "restic", "version"),
    ("rpm", "rpmbuild", "--version"),
    ("shellcheck", "shellcheck", "--version"),
    ("skopeo", "skopeo", "--version"),
    // Without `systemd-sysv`, this package neither becomes the init system nor starts a service.
    ("systemd", "systemd-analyze", "--version"),
    ("umoci", "umoci", "--version"),
];
/// Debian packages whose data goes into the image, each with a path that it installs.
const DATA: [(&str, &str); 2] = [
    ("ca-certificates", "/usr/share/ca-certificates/mozilla"),
    ("tzdata", "/usr/share/zoneinfo/UTC"),
];
const REQUIREMENTS: &str = "crates/testing/conformance/requirements.txt";
/// Programs of conda-forge: package, program, and an argument that succeeds at once. The next major version may change flags and output.
const CONDA: [(&str, &str, &str); 8] = [
    // The packages of 8.x are debug builds.
    ("mongodb=7.0", "mongod", "--version"),
    ("minio-client", "mc", "--version"),
    ("minio-server=2025.01.20.14.49.07", "minio", "--version"),
    ("garage=2.2", "garage", "--version"),
    ("seaweedfs=4.18", "weed", "version"),
    ("kubernetes-helm=4", "helm", "version"),
    ("actionlint=1", "actionlint", "-version"),
    // This feature marks Node 20.19, the oldest that eslint supports. Debian 12 has Node 18.
    ("nodejs=22", "node", "--eval=process.exit(process.features.require_module ? 0 : 1)"),
];
/// The exact versions of tsc, eslint and axe-core.
const NODE_LOCK: &str = "package-lock.json";
const NODE_MODULES: &str = "node_modules";
/// The validator of cost exports. It needs a newer Python than Debian 12 has, so it gets its own.
const FOCUS_VALIDATOR: [&str; 2] = ["focus-validator==2.2.1", "pyarrow<22"];
/// The programs of `docs/start/clients.md`, which names these versions.
const PINNED: [PinnedFolder; 5] = [
    PinnedFolder { name: "tofu", source: Source::Conda("opentofu=1.11.5"), scope: Scope::Test },
    PinnedFolder {
        name: "aws-provider",
        source: Source::Conda("terraform-provider-aws=6.46.0"),
        scope: Scope::Test,
    },
    PinnedFolder {
        name: "terragrunt",
        source: Source::Conda("terragrunt=1.0.6"),
        scope: Scope::Test,
    },
    PinnedFolder {
        name: "workers",
        source: Source::Pip(&[
            "celery[sqs,dynamodb]==5.7.0",
            "kombu==5.7.0",
            "dramatiq==2.2.1",
            "dramatiq-sqs==0.4.4",
            "boto3==1.44.5",
            "botocore==1.44.5",
        ]),
        scope: Scope::Test,
    },
    PinnedFolder {
        name: "iceberg",
        source: Source::Pip(&[
            "pyiceberg[pyarrow,sql-sqlite]==0.12.0",
            "pyarrow==27.0.0",
            "duckdb==2.0.1",
        ]),
        scope: Scope::Soak,
    },
];
const POSTGRESQL: &str = "postgresql";
/// Programs that are unpacked: folder, program, an argument that succeeds at once, and the packages that may have it. Debian 13 moved
/// promtool into a package of its own.
const UNPACKED: [(&str, &str, &str, &[&str]); 4] = [
    ("usr/sbin", "nats-server", "--version", &["nats-server"]),
    ("usr/bin", "etcd", "--version", &["etcd-server"]),
    ("usr/sbin", "nginx", "-v", &["nginx"]),
    ("usr/bin", "promtool", "--version", &["promtool", "prometheus"]),
];
/// The LDAP server, and those of its libraries that curl and Python do not bring. Installing it would start a service.
const SLAPD: [&str; 3] = ["libltdl7", "libwrap0", "slapd"];
/// Packages are unpacked here. Crates `soak`, `servers` and `conformance` look there too.
const SERVERS: &str = ".servers";
/// Asked by the scripts of Debian's packages whether they may start what they installed.
const POLICY: &str = "/usr/sbin/policy-rc.d";
/// In `.venv`, `node_modules` and each pinned folder: a copy of the list that was installed there.
const STAMP: &str = "installed.txt";

/// The run of the tests that tools are for. A soak also needs those of `make test`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope {
    Test,
    Soak,
}

impl Scope {
    pub(crate) fn of_flag(soak: bool) -> Self {
        if soak { Self::Soak } else { Self::Test }
    }
}

/// A folder of `.servers` with exact versions. Tests ask for it with `soak::Need::Pinned`.
#[derive(Clone, Copy)]
struct PinnedFolder {
    name: &'static str,
    source: Source,
    scope: Scope,
}

#[derive(Clone, Copy)]
enum Source {
    /// A program of conda-forge that needs no other package.
    Conda(&'static str),
    /// A Python environment with these packages.
    Pip(&'static [&'static str]),
}

impl PinnedFolder {
    fn path(&self, root: &Path) -> PathBuf {
        root.join(SERVERS).join(self.name)
    }

    fn packages(&self) -> String {
        match self.source {
            Source::Conda(package) => package.to_owned(),
            Source::Pip(packages) => packages.join(" "),
        }
    }

    fn is_wanted(&self, root: &Path, scope: Scope) -> bool {
        let installed = std::fs::read_to_string(self.path(root).join(STAMP));
        self.scope <= scope && installed.ok() != Some(self.packages())
    }

    fn install(&self, root: &Path) -> anyhow::Result<()> {
        let folder = self.path(root);
        let folder_text = folder.to_string_lossy();
        if folder.exists() {
            std::fs::remove_dir_all(&folder).with_context(|| folder_text.to_string())?;
        }
        match self.source {
            // Terragrunt's package would bring Terraform.
            Source::Conda(package) => conda_install(&folder, package, &["--no-deps"])?,
            Source::Pip(packages) => {
                execute("python3", &["-m", "venv", &folder_text])?;
                pip_install(&folder, packages)?;
            }
        }
        // The stamp comes last, so that an interrupted installation begins again.
        std::fs::write(folder.join(STAMP), self.packages()).with_context(|| folder_text.to_string())
    }
}

/// One missing part of the tools.
enum InstallStep {
    Debian(Vec<&'static str>),
    Postgres,
    Unpack { program: &'static str, packages: &'static [&'static str] },
    Slapd,
    Python,
    Focus,
    Conda { program: &'static str, package: &'static str },
    Pinned(PinnedFolder),
    NodeModules,
}

impl InstallStep {
    /// What the step changes on this machine.
    fn describe(&self) -> String {
        match self {
            Self::Debian(packages) => format!("{}: with apt-get, as root", packages.join(" ")),
            Self::Postgres => format!(
                "{POSTGRESQL}: with apt-get, as root; a temporary {POLICY} and `systemctl disable` keep its service off"
            ),
            Self::Unpack { program, .. } => format!("{program}: from Debian, into {SERVERS}"),
            Self::Slapd => format!("{}: from Debian, into {SERVERS}", SLAPD.join(" ")),
            Self::Python => format!("the clients of {REQUIREMENTS}: with pip, into .venv"),
            Self::Focus => format!("focus-validator: with micromamba and pip, into {SERVERS}"),
            Self::Conda { program, .. } => format!("{program}: with micromamba, into {SERVERS}"),
            Self::Pinned(folder) => {
                let tool = if self.uses_micromamba() { "micromamba" } else { "pip" };
                format!("{}: with {tool}, into {SERVERS}/{}", folder.packages(), folder.name)
            }
            Self::NodeModules => format!("the tools of {NODE_LOCK}: with npm, into {NODE_MODULES}"),
        }
    }

    /// The packages of this step that only root can install.
    fn system_packages(&self) -> &[&'static str] {
        match self {
            Self::Debian(packages) => packages,
            Self::Postgres => &[POSTGRESQL],
            _ => &[],
        }
    }

    fn uses_micromamba(&self) -> bool {
        match self {
            Self::Focus | Self::Conda { .. } => true,
            Self::Pinned(folder) => matches!(folder.source, Source::Conda(_)),
            _ => false,
        }
    }

    fn install(&self, root: &Path) -> anyhow::Result<()> {
        match self {
            Self::Debian(packages) => apt_install(packages),
            Self::Postgres => install_postgresql(),
            Self::Unpack { program, packages } => unpack_package(root, program, packages),
            Self::Slapd => {
                SLAPD.iter().try_for_each(|package| unpack_package(root, package, &[package]))
            }
            Self::Python => python_environment(root),
            Self::Focus => install_focus_validator(&root.join(SERVERS).join("focus")),
            Self::Conda { program, package } => {
                conda_install(&root.join(SERVERS).join(program), package, &[])
            }
            Self::Pinned(folder) => folder.install(root),
            Self::NodeModules => install_node_modules(root),
        }
    }
}

/// Lists what is missing, asks if there is a terminal, and installs as much of it as it can.
///
/// # Errors
/// When a tool is still missing; the message says what to do for each.
pub(crate) fn run(root: &Path, scope: Scope) -> anyhow::Result<()> {
    let steps = missing(root, scope);
    if steps.is_empty() {
        return Ok(());
    }
    eprintln!("The whole test suite needs these tools (`make check` runs without them):");
    steps.iter().for_each(|step| eprintln!("  {}", step.describe()));
    if is_attended() && !agrees(std::io::stdin().lock())? {
        bail!("nothing was installed");
    }
    let errors = steps.iter().filter_map(|step| step.install(root).err());
    let errors: Vec<_> = errors.map(|error| format!("{error:#}")).collect();
    if !errors.is_empty() {
        bail!("tools are missing:\n  {}", errors.join("\n  "));
    }
    Ok(())
}

/// Says how to get what the skipped tests lack.
pub(crate) fn advice(root: &Path, scope: Scope) -> String {
    let steps = missing(root, scope);
    let mut text = String::new();
    if !steps.is_empty() {
        let flag = if scope == Scope::Soak { " --soak" } else { "" };
        text += &format!("`cargo xtask setup{flag}` installs the missing tools:\n");
    }
    for step in &steps {
        text += &format!("  {}\n", step.describe());
    }
    let packages: Vec<_> = steps.iter().flat_map(InstallStep::system_packages).copied().collect();
    if !packages.is_empty() && !is_root() {
        text +=
            "Without sudo, ask an administrator to run this, or its equivalent outside Debian:\n";
        text += &format!("  apt-get update && apt-get install {}\n", packages.join(" "));
    }
    if steps.iter().any(InstallStep::uses_micromamba) && !runs("micromamba", &["--version"]) {
        text += "Put micromamba on the search path first. It needs no root: https://mamba.readthedocs.io\n";
    }
    if !is_root() {
        text += "Tests that mount file systems or create networks run only as root.\n";
    }
    text
}

fn is_attended() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

fn agrees(mut input: impl BufRead) -> std::io::Result<bool> {
    eprint!("Install them? [y/N] ");
    let mut answer = String::new();
    input.read_line(&mut answer)?;
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}

fn missing(root: &Path, scope: Scope) -> Vec<InstallStep> {
    let mut packages: Vec<&str> = PROGRAMS
        .iter()
        .filter(|(_, program, argument)| !runs(program, &[argument]))
        .map(|(package, _, _)| *package)
        .collect();
    let absent = DATA.iter().filter(|(_, path)| !Path::new(path).exists());
    packages.extend(absent.map(|(package, _)| *package));
    if !runs("python3", &["-c", "import venv, ensurepip"]) {
        packages.push("python3-venv");
    }
    let has = |folder: &str, program: &str, argument: &str| {
        let own = root.join(SERVERS).join(folder).join(program);
        runs(program, &[argument]) || runs(&own.to_string_lossy(), &[argument])
    };
    let mut steps = Vec::new();
    if !packages.is_empty() {
        steps.push(InstallStep::Debian(packages));
    }
    if !has_postgresql() {
        steps.push(InstallStep::Postgres);
    }
    for (folder, program, argument, packages) in UNPACKED {
        if !has(folder, program, argument) {
            steps.push(InstallStep::Unpack { program, packages });
        }
    }
    if !root.join(SERVERS).join("usr/sbin/slapd").exists() && !runs("slapd", &["-VV"]) {
        steps.push(InstallStep::Slapd);
    }
    let is_stale = |folder: &str, list: &str| {
        std::fs::read(root.join(folder).join(STAMP)).ok() != std::fs::read(root.join(list)).ok()
    };
    if is_stale(".venv", REQUIREMENTS) {
        steps.push(InstallStep::Python);
    }
    if !root.join(SERVERS).join("focus/bin/focus-validator").exists() {
        steps.push(InstallStep::Focus);
    }
    for (package, program, argument) in CONDA {
        // Debian's `mc` is another program, and the tests need these releases of the servers.
        let is_there = match ["mc", "minio", "mongod", "garage", "weed"].contains(&program) {
            true => root.join(SERVERS).join(program).join("bin").join(program).exists(),
            false => has(&format!("{program}/bin"), program, argument),
        };
        if !is_there {
            steps.push(InstallStep::Conda { program, package });
        }
    }
    let pinned = PINNED.into_iter().filter(|folder| folder.is_wanted(root, scope));
    steps.extend(pinned.map(InstallStep::Pinned));
    if is_stale(NODE_MODULES, NODE_LOCK) {
        steps.push(InstallStep::NodeModules);
    }
    steps
}

fn install_node_modules(root: &Path) -> anyhow::Result<()> {
    let inherited = std::env::var("PATH").unwrap_or_default();
    let path = format!("PATH={}:{inherited}", root.join(SERVERS).join("node/bin").display());
    let npm = ["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"];
    execute("env", &[&["-C", &root.to_string_lossy(), &path], &npm[..]].concat())?;
    std::fs::copy(root.join(NODE_LOCK), root.join(NODE_MODULES).join(STAMP)).context(NODE_LOCK)?;
    Ok(())
}

/// Installs a package of conda-forge into `prefix`.
fn conda_install(prefix: &Path, package: &str, flags: &[&str]) -> anyhow::Result<()> {
    if !runs("micromamba", &["--version"]) {
        bail!("{package} comes from conda-forge: install micromamba and run this again");
    }
    let create = ["create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge"];
    let wanted = ["--prefix", &prefix.to_string_lossy(), package];
    execute("micromamba", &[&create[..], flags, &wanted].concat())
}

fn install_focus_validator(prefix: &Path) -> anyhow::Result<()> {
    conda_install(prefix, "python=3.12", &[])?;
    pip_install(prefix, &FOCUS_VALIDATOR)
}

fn pip_install(prefix: &Path, packages: &[&str]) -> anyhow::Result<()> {
    let pip = ["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-compile"];
    execute(&prefix.join("bin/python").to_string_lossy(), &[&pip[..], packages].concat())
}

/// Debian has it where no search path leads.
fn has_postgresql() -> bool {
    let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let has_server = |path: PathBuf| path.join("bin/postgres").exists();
    runs("postgres", &["--version"]) || versions.map(|entry| entry.path()).any(has_server)
}

fn install_postgresql() -> anyhow::Result<()> {
    let prefix = as_root(POSTGRESQL)?;
    let forbids = Path::new(POLICY).exists();
    if !forbids {
        let policy = std::env::temp_dir().join("policy-rc.d");
        std::fs::write(&policy, "#!/bin/sh\nexit 101\n").context("a temporary file")?;
        run_as(prefix, &["install", "-m", "755", &policy.to_string_lossy(), POLICY])?;
    }
    let installed = apt_install(&[POSTGRESQL]);
    if !forbids {
        run_as(prefix, &["rm", POLICY])?;
    }
    installed?;
    // What was not here before is not started with the system either.
    if Path::new("/run/systemd/system").exists() {
        run_as(prefix, &["systemctl", "disable", POSTGRESQL])?;
    }
    Ok(())
}

/// Unpacks the first of `packages` that exists. Needs root only to refresh stale package lists.
fn unpack_package(root: &Path, program: &str, packages: &[&str]) -> anyhow::Result<()> {
    if !runs("dpkg-deb", &["--version"]) {
        bail!("the tests need a recent {program}; this is no Debian, so please install it by hand");
    }
    let dir = root.join(SERVERS);
    let dir_text = dir.to_string_lossy();
    std::fs::create_dir_all(&dir).with_context(|| dir_text.to_string())?;
    let download =
        |package| execute("env", &["-C", &dir_text, "apt-get", "download", "--quiet", package]);
    let downloads = || packages.iter().any(|package| download(*package).is_ok());
    if !downloads() {
        run_as(as_root(program)?, &["apt-get", "update", "--quiet"])?;
        if !downloads() {
            bail!("the tests need {program}, and its package cannot be downloaded");
        }
    }
    for entry in std::fs::read_dir(&dir).with_context(|| dir_text.to_string())? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "deb") {
            execute("dpkg-deb", &["--extract", &path.to_string_lossy(), &dir_text])?;
            std::fs::remove_file(&path)?;
        }
    }
    Ok(())
}

/// The words that run a command as root, in order to install the Debian packages `names`.
fn as_root(names: &str) -> anyhow::Result<&'static [&'static str]> {
    if !runs("apt-get", &["--version"]) {
        bail!("the tests need {names}; this is no Debian, so please install them by hand");
    }
    if is_root() {
        Ok(&[])
    } else if runs("sudo", &["-n", "true"]) || (is_attended() && runs("sudo", &["-v"])) {
        Ok(&["sudo", "-n"])
    } else {
        bail!("the tests need {names}, and only root can install them: apt-get install {names}");
    }
}

fn run_as(prefix: &[&str], command: &[&str]) -> anyhow::Result<()> {
    let words = [prefix, command].concat();
    match words.split_first() {
        Some((program, arguments)) => execute(program, arguments),
        None => Ok(()),
    }
}

fn apt_install(packages: &[&str]) -> anyhow::Result<()> {
    let names = packages.join(" ");
    let prefix = as_root(&names)?;
    let apt = |arguments: &[&str]| {
        let command = [&["env", "DEBIAN_FRONTEND=noninteractive", "apt-get"], arguments].concat();
        run_as(prefix, &command)
    };
    let install = [&["install", "--yes", "--quiet", "--no-install-recommends"], packages].concat();
    // The package lists may be absent or old: refresh them only when they do not serve.
    if apt(&install).is_err() {
        apt(&["update", "--quiet"])?;
        apt(&install)?;
    }
    Ok(())
}

fn python_environment(root: &Path) -> anyhow::Result<()> {
    let requirements_path = root.join(REQUIREMENTS);
    let requirements = std::fs::read_to_string(&requirements_path).context(REQUIREMENTS)?;
    let venv = root.join(".venv");
    let stamp = venv.join(STAMP);
    let venv_text = venv.to_string_lossy();
    execute("python3", &["-m", "venv", "--clear", &venv_text])?;
    let python = venv.join("bin/python");
    let requirements_text = requirements_path.to_string_lossy();
    let pip = ["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "-r"];
    execute(&python.to_string_lossy(), &[&pip[..], &[&requirements_text]].concat())?;
    std::fs::write(&stamp, requirements)?;
    Ok(())
}

fn is_root() -> bool {
    let output = Command::new("id").arg("-u").output();
    output.is_ok_and(|output| output.stdout.trim_ascii() == b"0")
}

/// Whether the program is there and ends well.
fn runs(program: &str, arguments: &[&str]) -> bool {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

pub(crate) fn execute(program: &str, arguments: &[&str]) -> anyhow::Result<()> {
    eprintln!("+ {program} {}", arguments.join(" "));
    let status = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .status()
        .with_context(|| format!("{program} could not be started"))?;
    if !status.success() {
        bail!("{program} {} failed", arguments.join(" "));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pinned_folder_is_wanted_in_its_scope_until_it_has_its_versions() {
        let root = soak::scratch();
        let root = root.path();
        let folder = PinnedFolder { name: "a", source: Source::Conda("a=2"), scope: Scope::Soak };
        assert!(!folder.is_wanted(root, Scope::Test));
        assert!(folder.is_wanted(root, Scope::Soak));
        std::fs::create_dir_all(root.join(".servers/a")).unwrap();
        for (stamp, is_wanted) in [("a=1", true), ("a=2", false)] {
            std::fs::write(root.join(".servers/a/installed.txt"), stamp).unwrap();
            assert_eq!(folder.is_wanted(root, Scope::Soak), is_wanted, "{stamp}");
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
