//! Runs apt, pip, micromamba and npm. The machine's configuration chooses the mirrors.
//!
//! No server is started or left to be started by the system: the tests start their own, on ports and in directories
//! that go away.

use std::io::IsTerminal as _;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, bail};

pub(super) const REQUIREMENTS: &str = "crates/testing/conformance/requirements.txt";
/// The exact versions of tsc, eslint and axe-core.
pub(super) const NODE_LOCK: &str = "package-lock.json";
pub(super) const NODE_MODULES: &str = "node_modules";
/// The validator of cost exports. It needs a newer Python than Debian 12 has, so it gets its own.
const FOCUS_VALIDATOR: [&str; 2] = ["focus-validator==2.2.1", "pyarrow<22"];
pub(super) const POSTGRESQL: &str = "postgresql";
/// Packages are unpacked here. Crates `soak`, `servers` and `conformance` look there too.
pub(super) const SERVERS: &str = ".servers";
/// Asked by the scripts of Debian's packages whether they may start what they installed.
pub(super) const POLICY: &str = "/usr/sbin/policy-rc.d";
/// In `.venv`, `node_modules` and each pinned folder: a copy of the list that was installed there.
pub(super) const STAMP: &str = "installed.txt";

/// Creates a Python environment with these packages.
pub(super) fn pinned_environment(folder: &Path, packages: &[&str]) -> anyhow::Result<()> {
    execute("python3", &["-m", "venv", &folder.to_string_lossy()])?;
    pip_install(folder, packages)
}

pub(super) fn install_node_modules(root: &Path) -> anyhow::Result<()> {
    let inherited = std::env::var("PATH").unwrap_or_default();
    let path = format!("PATH={}:{inherited}", root.join(SERVERS).join("node/bin").display());
    let npm = ["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"];
    execute("env", &[&["-C", &root.to_string_lossy(), &path], &npm[..]].concat())?;
    std::fs::copy(root.join(NODE_LOCK), root.join(NODE_MODULES).join(STAMP)).context(NODE_LOCK)?;
    Ok(())
}

/// Installs a package of conda-forge into `prefix`.
pub(super) fn conda_install(prefix: &Path, package: &str, flags: &[&str]) -> anyhow::Result<()> {
    if !runs("micromamba", &["--version"]) {
        bail!("{package} comes from conda-forge: install micromamba and run this again");
    }
    let create = ["create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge"];
    let wanted = ["--prefix", &prefix.to_string_lossy(), package];
    execute("micromamba", &[&create[..], flags, &wanted].concat())
}

pub(super) fn install_focus_validator(prefix: &Path) -> anyhow::Result<()> {
    conda_install(prefix, "python=3.12", &[])?;
    pip_install(prefix, &FOCUS_VALIDATOR)
}

fn pip_install(prefix: &Path, packages: &[&str]) -> anyhow::Result<()> {
    let pip = ["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-compile"];
    execute(&prefix.join("bin/python").to_string_lossy(), &[&pip[..], packages].concat())
}

pub(super) fn install_postgresql() -> anyhow::Result<()> {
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
pub(super) fn unpack_package(root: &Path, program: &str, packages: &[&str]) -> anyhow::Result<()> {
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
pub(super) fn as_root(names: &str) -> anyhow::Result<&'static [&'static str]> {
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

pub(super) fn apt_install(packages: &[&str]) -> anyhow::Result<()> {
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

pub(super) fn python_environment(root: &Path) -> anyhow::Result<()> {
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

pub(super) fn is_root() -> bool {
    let output = Command::new("id").arg("-u").output();
    output.is_ok_and(|output| output.stdout.trim_ascii() == b"0")
}

pub(super) fn is_attended() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

/// Whether the program is there and ends well.
pub(super) fn runs(program: &str, arguments: &[&str]) -> bool {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

/// Runs an installer. The compiler uses the terminal meanwhile, so the output appears only in the error.
fn execute(program: &str, arguments: &[&str]) -> anyhow::Result<()> {
    let line = format!("{program} {}", arguments.join(" "));
    eprintln!("+ {line}");
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null());
    let ended = command.output().with_context(|| format!("{program} could not be started"))?;
    if !ended.status.success() {
        let output = [ended.stdout, ended.stderr].concat();
        bail!("{line} failed:\n{}", String::from_utf8_lossy(&output).trim_end());
    }
    Ok(())
}
