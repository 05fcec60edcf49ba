//! The catalogue of tools: where each comes from, and how to tell that it is installed.
//!
//! A tool has the name by which `groups.txt` lists it and a test asks for it (`soak::Need`).

use std::path::{Path, PathBuf};

use anyhow::Context as _;

use super::install::{
    self, NODE_LOCK, NODE_MODULES, POLICY, POSTGRESQL, REQUIREMENTS, SERVERS, STAMP, runs,
};

/// The order is that of installation: npm needs Node, and pip needs `python3-venv`.
pub(super) const TOOLS: &[Tool] = &[
    debian("ca-certificates", "ca-certificates", Probe::File("/usr/share/ca-certificates/mozilla")),
    debian("chromium", "chromium", VERSION_FLAG),
    debian("chromium-headless-shell", "chromium-headless-shell", VERSION_FLAG),
    debian("curl", "curl", VERSION_FLAG),
    debian("ip", "iproute2", Probe::Argument("-V")),
    debian("jq", "jq", VERSION_FLAG),
    debian("openssl", "openssl", Probe::Argument("version")),
    debian("pebble", "pebble", Probe::Argument("-help")),
    debian("python3-venv", "python3-venv", Probe::PythonCode("import venv, ensurepip")),
    debian("rclone", "rclone", Probe::Argument("version")),
    debian("restic", "restic", Probe::Argument("version")),
    debian("rpmbuild", "rpm", VERSION_FLAG),
    debian("shellcheck", "shellcheck", VERSION_FLAG),
    debian("skopeo", "skopeo", VERSION_FLAG),
    // Without `systemd-sysv`, this package neither becomes the init system nor starts a service.
    debian("systemd-analyze", "systemd", VERSION_FLAG),
    debian("umoci", "umoci", VERSION_FLAG),
    debian("zoneinfo", "tzdata", Probe::File("/usr/share/zoneinfo/UTC")),
    tool("postgres", Source::Postgres),
    unpacked("nats-server", "usr/sbin", "--version", &["nats-server"]),
    unpacked("docker-registry", "usr/bin", "--version", &["docker-registry"]),
    unpacked("etcd", "usr/bin", "--version", &["etcd-server"]),
    unpacked("nginx", "usr/sbin", "-v", &["nginx"]),
    // Debian 13 moved promtool into a package of its own.
    unpacked("promtool", "usr/bin", "--version", &["promtool", "prometheus"]),
    tool("slapd", Source::Slapd),
    tool("python", Source::Python),
    tool("focus", Source::Focus),
    // The tests need these releases of the servers, and Debian's `mc` is another program. MongoDB's packages of 8.x are
    // debug builds.
    tool("mongod", Source::CondaOnly("mongodb=7.0")),
    tool("mc", Source::CondaOnly("minio-client")),
    tool("minio", Source::CondaOnly("minio-server=2025.01.20.14.49.07")),
    tool("garage", Source::CondaOnly("garage=2.2")),
    tool("weed", Source::CondaOnly("seaweedfs=4.18")),
    // The next major version may change flags and output.
    conda("helm", "kubernetes-helm=4", "version"),
    // The first package also has the controller manager and the scheduler. `docs/reference/chart.md` names this version.
    tool("kube-apiserver", Source::CondaOnly("kubernetes-server=1.34")),
    tool("kubectl", Source::CondaOnly("kubernetes-client=1.34")),
    // The tests' stand-in for the engine knows the requests of these versions.
    pinned("docker", Pins::Conda("docker-cli=29.5.2")),
    pinned("docker-compose", Pins::Conda("docker-compose=5.5.1")),
    conda("actionlint", "actionlint=1", "-version"),
    // `package.json` requires this version. Debian 12 has Node 18.
    conda(
        "node",
        "nodejs=26",
        "--eval=process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)",
    ),
    tool(NODE_MODULES, Source::NodeModules),
    // The programs of `docs/start/clients.md`, which names these versions.
    pinned("tofu", Pins::Conda("opentofu=1.11.5")),
    pinned("aws-provider", Pins::Conda("terraform-provider-aws=6.46.0")),
    pinned("terragrunt", Pins::Conda("terragrunt=1.0.6")),
    pinned(
        "workers",
        Pins::Pip(&[
            "celery[sqs,dynamodb]==5.7.0",
            "kombu==5.7.0",
            "dramatiq==2.2.1",
            "dramatiq-sqs==0.4.4",
            "boto3==1.44.5",
            "botocore==1.44.5",
        ]),
    ),
    pinned(
        SOAK_ONLY,
        Pins::Pip(&["pyiceberg[pyarrow,sql-sqlite]==0.12.0", "pyarrow==27.0.0", "duckdb==2.0.1"]),
    ),
];

/// The tool that only `make soak` needs.
pub(super) const SOAK_ONLY: &str = "iceberg";

/// The LDAP server, and those of its libraries that curl and Python do not bring. Installing it would start a service.
const SLAPD: [&str; 3] = ["libltdl7", "libwrap0", "slapd"];
/// The names of OpenLDAP's own library in several releases. The installed one may be too old for the newest server.
const LIBLDAP: [&str; 2] = ["libldap-2.5-0", "libldap2"];

const VERSION_FLAG: Probe = Probe::Argument("--version");

pub(super) struct Tool {
    pub(super) name: &'static str,
    source: Source,
}

enum Source {
    /// A Debian package, which root installs.
    Debian {
        package: &'static str,
        probe: Probe,
    },
    Postgres,
    /// A program in `folder` of the first of these Debian packages that exists. It is unpacked, and not installed.
    Unpacked {
        folder: &'static str,
        argument: &'static str,
        packages: &'static [&'static str],
    },
    Slapd,
    /// The clients in `.venv`.
    Python,
    Focus,
    /// A package of conda-forge, unless the machine's own program succeeds with `argument`.
    Conda {
        package: &'static str,
        argument: &'static str,
    },
    /// A package of conda-forge, even if the machine has a program of that name.
    CondaOnly(&'static str),
    NodeModules,
    /// A folder of `.servers` with exact versions.
    Pinned(Pins),
}

/// The evidence that a Debian package is installed.
enum Probe {
    /// The tool's program succeeds at once with this argument.
    Argument(&'static str),
    File(&'static str),
    PythonCode(&'static str),
}

pub(super) enum Pins {
    /// A program of conda-forge that needs no other package.
    Conda(&'static str),
    /// A Python environment with these packages.
    Pip(&'static [&'static str]),
}

const fn tool(name: &'static str, source: Source) -> Tool {
    Tool { name, source }
}

const fn debian(name: &'static str, package: &'static str, probe: Probe) -> Tool {
    tool(name, Source::Debian { package, probe })
}

const fn unpacked(
    name: &'static str,
    folder: &'static str,
    argument: &'static str,
    packages: &'static [&'static str],
) -> Tool {
    tool(name, Source::Unpacked { folder, argument, packages })
}

const fn conda(name: &'static str, package: &'static str, argument: &'static str) -> Tool {
    tool(name, Source::Conda { package, argument })
}

pub(super) const fn pinned(name: &'static str, pins: Pins) -> Tool {
    tool(name, Source::Pinned(pins))
}

impl Tool {
    pub(super) fn is_installed(&self, root: &Path) -> bool {
        let name = self.name;
        let servers = root.join(SERVERS);
        let folder = self.folder(root);
        let either_runs = |own: PathBuf, argument: &str| {
            runs(name, &[argument]) || runs(&own.join(name).to_string_lossy(), &[argument])
        };
        let is_current = |folder: &str, list: &str| {
            std::fs::read(root.join(folder).join(STAMP)).ok() == std::fs::read(root.join(list)).ok()
        };
        match &self.source {
            Source::Debian { probe: Probe::Argument(argument), .. } => runs(name, &[argument]),
            Source::Debian { probe: Probe::File(path), .. } => Path::new(path).exists(),
            Source::Debian { probe: Probe::PythonCode(code), .. } => runs("python3", &["-c", code]),
            Source::Postgres => has_postgresql(),
            Source::Unpacked { folder, argument, .. } => {
                either_runs(servers.join(folder), argument)
            }
            Source::Slapd => servers.join("usr/sbin/slapd").exists() || runs("slapd", &["-VV"]),
            Source::Python => is_current(".venv", REQUIREMENTS),
            Source::Focus => folder.join("bin/focus-validator").exists(),
            Source::Conda { argument, .. } => either_runs(folder.join("bin"), argument),
            Source::CondaOnly(_) => folder.join("bin").join(name).exists(),
            Source::NodeModules => is_current(NODE_MODULES, NODE_LOCK),
            Source::Pinned(pins) => {
                std::fs::read_to_string(folder.join(STAMP)).ok() == Some(pins.packages())
            }
        }
    }

    /// What its installation changes on this machine.
    pub(super) fn describe(&self) -> String {
        let name = self.name;
        match &self.source {
            Source::Debian { package, .. } => format!("{package}: with apt-get, as root"),
            Source::Postgres => format!(
                "{POSTGRESQL}: with apt-get, as root; a temporary {POLICY} and `systemctl disable` keep its service off"
            ),
            Source::Unpacked { .. } => format!("{name}: from Debian, into {SERVERS}"),
            Source::Slapd => format!("libldap {}: from Debian, into {SERVERS}", SLAPD.join(" ")),
            Source::Python => format!("the clients of {REQUIREMENTS}: with pip, into .venv"),
            Source::Focus => format!("focus-validator: with micromamba and pip, into {SERVERS}"),
            Source::Conda { .. } | Source::CondaOnly(_) => {
                format!("{name}: with micromamba, into {SERVERS}")
            }
            Source::NodeModules => {
                format!("the tools of {NODE_LOCK}: with npm, into {NODE_MODULES}")
            }
            Source::Pinned(pins) => {
                let installer = if self.uses_micromamba() { "micromamba" } else { "pip" };
                format!("{}: with {installer}, into {SERVERS}/{name}", pins.packages())
            }
        }
    }

    /// The Debian package that only root can install.
    pub(super) fn system_package(&self) -> Option<&'static str> {
        match self.source {
            Source::Postgres => Some(POSTGRESQL),
            _ => self.plain_package(),
        }
    }

    /// The Debian package, if one call of apt can install it together with others.
    pub(super) fn plain_package(&self) -> Option<&'static str> {
        match self.source {
            Source::Debian { package, .. } => Some(package),
            _ => None,
        }
    }

    pub(super) fn uses_micromamba(&self) -> bool {
        matches!(
            self.source,
            Source::Focus
                | Source::Conda { .. }
                | Source::CondaOnly(_)
                | Source::Pinned(Pins::Conda(_))
        )
    }

    pub(super) fn install(&self, root: &Path) -> anyhow::Result<()> {
        let folder = self.folder(root);
        match &self.source {
            Source::Debian { package, .. } => install::apt_install(&[package]),
            Source::Postgres => install::install_postgresql(),
            Source::Unpacked { packages, .. } => install::unpack_package(root, self.name, packages),
            Source::Slapd => {
                install::unpack_package(root, "libldap", &LIBLDAP)?;
                SLAPD.iter().try_for_each(|name| install::unpack_package(root, name, &[name]))
            }
            Source::Python => install::python_environment(root),
            Source::Focus => install::install_focus_validator(&folder),
            Source::Conda { package, .. } | Source::CondaOnly(package) => {
                install::conda_install(&folder, package, &[])
            }
            Source::NodeModules => install::install_node_modules(root),
            Source::Pinned(pins) => pins.install(&folder),
        }
    }

    fn folder(&self, root: &Path) -> PathBuf {
        root.join(SERVERS).join(self.name)
    }
}

impl Pins {
    fn packages(&self) -> String {
        match self {
            Self::Conda(package) => (*package).to_owned(),
            Self::Pip(packages) => packages.join(" "),
        }
    }

    fn install(&self, folder: &Path) -> anyhow::Result<()> {
        let name_folder = || folder.display().to_string();
        if folder.exists() {
            std::fs::remove_dir_all(folder).with_context(name_folder)?;
        }
        match self {
            // Terragrunt's package would bring Terraform.
            Self::Conda(package) => install::conda_install(folder, package, &["--no-deps"])?,
            Self::Pip(packages) => install::pinned_environment(folder, packages)?,
        }
        // The stamp comes last, so that an interrupted installation begins again.
        std::fs::write(folder.join(STAMP), self.packages()).with_context(name_folder)
    }
}

/// Debian has it where no search path leads.
fn has_postgresql() -> bool {
    let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let has_server = |path: PathBuf| path.join("bin/postgres").exists();
    runs("postgres", &["--version"]) || versions.map(|entry| entry.path()).any(has_server)
}
