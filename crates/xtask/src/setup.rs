//! Installs what the tests drive: S3 clients, a browser, an ACME CA, the servers that metadata engines use, and the tools that build and
//! inspect packages. Does nothing when all is there.
//!
//! Debian packages for the clients that are programs and for PostgreSQL, a Python environment in `.venv` with the
//! versions pinned in `crates/conformance/requirements.txt` for those that are Python. Of etcd, slapd and promtool only the
//! programs are needed: their packages are unpacked into `.servers` and not installed. Debian has no helm, so that comes
//! from conda-forge. The machine's configuration chooses the mirrors.
//!
//! No server is started or left to be started by the system: the tests start their own, on ports and in directories
//! that go away.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, bail};

/// Debian packages, each with one of its programs and an argument that makes the program succeed at once.
const PROGRAMS: [(&str, &str, &str); 12] = [
    ("chromium", "chromium", "--version"),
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
const REQUIREMENTS: &str = "crates/conformance/requirements.txt";
/// Any release of this major version; the next one may change flags and output.
const HELM: &str = "kubernetes-helm=4";
const POSTGRESQL: &str = "postgresql";
/// Programs that are unpacked, each with the packages that may have it: Debian 13 moved promtool into a package of its own.
const UNPACKED: [(&str, &[&str]); 2] =
    [("etcd", &["etcd-server"]), ("promtool", &["promtool", "prometheus"])];
/// The LDAP server, and those of its libraries that curl and Python do not bring. Installing it would start a service.
const SLAPD: [&str; 3] = ["libltdl7", "libwrap0", "slapd"];
/// Packages are unpacked here. Crates `servers` and `conformance` look there too.
const SERVERS: &str = ".servers";
/// Asked by the scripts of Debian's packages whether they may start what they installed.
const POLICY: &str = "/usr/sbin/policy-rc.d";
/// In `.venv`: the requirements that were installed into it.
const STAMP: &str = "installed.txt";

/// Installs what is missing.
///
/// # Errors
/// When something cannot be installed; the message says what a person can do.
pub(crate) fn run(root: &Path) -> anyhow::Result<()> {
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
    if !packages.is_empty() {
        apt_install(&packages)?;
    }
    if !has_postgresql() {
        install_postgresql()?;
    }
    for (program, packages) in UNPACKED {
        unpack(root, program, packages)?;
    }
    if !root.join(SERVERS).join("usr/sbin/slapd").exists() && !runs("slapd", &["-VV"]) {
        SLAPD.iter().try_for_each(|package| unpack_package(root, package, &[package]))?;
    }
    python_environment(root)?;
    install_helm(root)
}

fn install_helm(root: &Path) -> anyhow::Result<()> {
    let prefix = root.join(SERVERS).join("helm");
    if runs("helm", &["version"]) || runs(&prefix.join("bin/helm").to_string_lossy(), &["version"])
    {
        return Ok(());
    }
    conda_install(&prefix, HELM).context("the tests need helm, which is not on the PATH")
}

/// Installs a package of conda-forge into `prefix`.
pub(crate) fn conda_install(prefix: &Path, package: &str) -> anyhow::Result<()> {
    if !runs("micromamba", &["--version"]) {
        bail!("{package} comes from conda-forge: install micromamba and run this again");
    }
    let create = ["create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge"];
    let wanted = ["--prefix", &prefix.to_string_lossy(), package];
    execute("micromamba", &[&create[..], &wanted].concat())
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

/// Unpacks the first of `packages` that exists, unless `program` is there. Needs root only to refresh stale package lists.
fn unpack(root: &Path, program: &str, packages: &[&str]) -> anyhow::Result<()> {
    let unpacked = root.join(SERVERS).join("usr/bin").join(program);
    if runs(program, &["--version"]) || runs(&unpacked.to_string_lossy(), &["--version"]) {
        return Ok(());
    }
    unpack_package(root, program, packages)
}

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

/// What stands before a command that only root may run.
fn as_root(names: &str) -> anyhow::Result<&'static [&'static str]> {
    if is_root() {
        Ok(&[])
    } else if runs("sudo", &["-n", "true"]) {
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
    if !runs("apt-get", &["--version"]) {
        bail!("the tests need {names}; this is no Debian, so please install them by hand");
    }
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
    if std::fs::read_to_string(&stamp).is_ok_and(|installed| installed == requirements) {
        return Ok(());
    }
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

fn execute(program: &str, arguments: &[&str]) -> anyhow::Result<()> {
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
