//! Packages the tests' server once, and uses each artefact as its user would, in scratch roots.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use serde_json::Value;

use super::payload::MANUAL;
use super::{CHECKSUMS, PackageArgs, VERSION, tools};

const EPOCH: u64 = 1_700_000_000;

/// The folder of the artefacts that all tests share.
static ARTEFACTS: LazyLock<PathBuf> = LazyLock::new(|| {
    let out = empty_folder("artefacts");
    package(&out);
    out
});

fn server() -> PathBuf {
    let named = std::env::var_os("UNDERCROFT_BINARY").map(PathBuf::from);
    let server = named.unwrap_or_else(|| soak::profile_dir().join("undercroft"));
    assert!(server.is_file(), "{} is missing: run `cargo build` first", server.display());
    server
}

fn empty_folder(name: &str) -> PathBuf {
    let folder = soak::profile_dir().with_file_name("tmp").join("package").join(name);
    if folder.exists() {
        std::fs::remove_dir_all(&folder).expect("the last run's folder can be removed");
    }
    std::fs::create_dir_all(&folder).expect("a folder can be made");
    folder
}

fn package(out: &Path) {
    let (binary, out) = (Some(server()), Some(out.to_owned()));
    let args = PackageArgs { binary, out, epoch: Some(EPOCH), fast: true };
    super::run(&crate::workspace_root(), &args).expect("packaging succeeds");
}

/// A folder in which a test runs shell commands. A failed test leaves it for inspection.
struct ScratchShell(PathBuf);

impl ScratchShell {
    fn new(name: &str) -> Self {
        Self(empty_folder(name))
    }

    /// Runs a script that must succeed, and returns all its output. Programs in `mocks` come first.
    fn run(&self, script: &str) -> String {
        let path = std::env::var("PATH").unwrap_or_default();
        let mut shell = tools::command("sh");
        shell.args(["-ec", &format!("exec 2>&1\n{script}")]).current_dir(&self.0);
        shell.env("PATH", format!("{}/mocks:{path}:/usr/sbin:/sbin", self.0.display()));
        shell.env("HOME", &self.0).env("OUT", &*ARTEFACTS).env("SERVER", server());
        shell.env("REPOSITORY", crate::workspace_root());
        shell.env("PYTHONPATH", crate::workspace_root().join("crates/testing/conformance/clients"));
        tools::output(&mut shell).unwrap_or_else(|error| panic!("{error:#}"))
    }

    /// Asserts that the manual below `prefix` equals the repository's.
    fn assert_manual(&self, prefix: &str) {
        for path in MANUAL {
            self.run(&format!(
                "diff -r '{prefix}/share/doc/undercroft/{path}' \"$REPOSITORY/{path}\""
            ));
        }
    }

    /// Replaces a program by one that records its calls.
    fn mock(&self, name: &str) {
        let script = format!("#!/bin/sh\necho {name} \"$*\" >> \"$HOME/calls\"");
        self.run(&format!("mkdir -p mocks; echo '{script}' > mocks/{name}; chmod +x mocks/*"));
    }

    /// The calls of mocks since the last look.
    fn calls(&self) -> String {
        self.run("touch calls; cat calls; rm calls")
    }
}

impl Drop for ScratchShell {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            std::fs::remove_dir_all(&self.0).expect("the folder can be removed");
        }
    }
}

/// `soak::needs!` for a test that reads [`ARTEFACTS`].
macro_rules! needs_packaging {
    ($($more:tt)*) => {
        soak::needs!(
            Program("dpkg-deb"),
            Program("rpmbuild"),
            File("/usr/share/ca-certificates/mozilla"),
            File("/usr/share/zoneinfo/UTC"),
            $($more)*
        )
    };
}

const RELOAD: &str = "systemctl daemon-reload\n";
const RESTART: &str = "systemctl try-restart --no-block undercroft.service\n";
const STOP: &str = "systemctl disable --now undercroft.service\n";

#[test]
fn packaging_again_elsewhere_gives_the_same_checksums() {
    needs_packaging!();
    let shell = ScratchShell::new("again");
    assert_eq!(shell.run("cd \"$OUT\"; sha256sum --check SHA256SUMS").lines().count(), 8);
    package(&shell.0);
    let checksums = |folder: &Path| tools::read(&folder.join(CHECKSUMS)).expect("is written");
    assert_eq!(checksums(&shell.0), checksums(&ARTEFACTS));
}

#[test]
fn the_tarball_has_the_program_its_licences_and_its_sbom() {
    needs_packaging!();
    let shell = ScratchShell::new("tarball");
    let listing = shell.run("tar -xvvzf \"$OUT\"/*.tar.gz --strip-components=1");
    let is_fixed = |line: &str| line.contains(" 0/0 ") && line.contains(" 2023-11-14 22:13 ");
    assert!(listing.lines().all(is_fixed), "{listing}");
    assert_eq!(shell.run("bin/undercroft --version"), format!("undercroft {VERSION}\n"));
    assert!(!shell.run("readelf --sections bin/undercroft").contains(".symtab"));
    assert!(shell.run("zcat share/man/man1/undercroft.1.gz").contains(".TH"));
    shell.run("cmp share/doc/undercroft/LICENSE \"$REPOSITORY/LICENSE\"");
    shell.assert_manual(".");

    let licences = shell.run("cat share/doc/undercroft/THIRD-PARTY-LICENSES");
    let sbom: Value = serde_json::from_str(&shell.run("cat share/doc/undercroft/sbom.cdx.json"))
        .expect("the SBOM is JSON");
    let components = sbom["components"].as_array().expect("a list");
    let find = |name: &str| components.iter().find(|component| component["name"] == name);
    for linked in ["tokio", "openraft", "aws-lc-sys", "tikv-jemalloc-sys", "rust-std", "libc6"] {
        assert!(find(linked).is_some(), "{linked} is missing");
    }
    for not_linked in ["proptest", "aws-sdk-dynamodb", "cc", "serde_derive", "objects"] {
        assert_eq!(find(not_linked), None);
    }
    let checksum = find("tokio").and_then(|tokio| tokio["hashes"][0]["content"].as_str());
    assert_eq!(checksum.map(str::len), Some(64));
    for component in components {
        let start = format!("{} {}: ", component["name"], component["version"]).replace('"', "");
        let has_text = |line: &str| line.starts_with(&start) && line.ends_with(']');
        assert!(licences.lines().any(has_text), "{start}no licence text");
    }
    // The notice of a C library that a crate bundles.
    assert!(licences.contains("jemalloc source distribution"));
}

#[test]
fn the_deb_installs_upgrades_and_purges_without_touching_data() {
    needs_packaging!(
        Program("shellcheck"),
        Program("systemd-analyze"),
        Namespaces("--map-root-user")
    );
    let shell = ScratchShell::new("deb");
    shell.mock("systemctl");
    shell.run("mkdir -p system/var/lib/dpkg system/run/systemd/system");
    let dpkg = "unshare --map-root-user dpkg --root=\"$PWD/system\" --log=dpkg.log \
                --force-script-chrootless --force-depends";
    let install = format!("{dpkg} --install \"$OUT\"/*.deb");
    let settings = "system/etc/undercroft/undercroft.toml";

    assert!(shell.run(&install).contains("systemctl enable --now undercroft"));
    assert_eq!(shell.calls(), RELOAD);
    assert!(shell.run("cat system/etc/passwd").starts_with("undercroft:x:"));
    assert_eq!(shell.run(&format!("{dpkg} --verify undercroft")), "");
    let is_dynamic = shell.run("readelf --program-headers \"$SERVER\"").contains("INTERP");
    let depends = shell.run("dpkg-deb --field \"$OUT\"/*.deb Depends");
    assert_eq!(depends.contains("libc6 (>= 2."), is_dynamic, "{depends}");
    shell.run("cd system/usr/share/doc/undercroft; test -s copyright; test -s sbom.cdx.json");
    // The machine's own settings of dpkg may exclude documents from an installation.
    shell.run("dpkg-deb --extract \"$OUT\"/*.deb unpacked");
    shell.assert_manual("unpacked/usr");
    shell.run("cd system/var/lib/dpkg/info; shellcheck *.postinst *.prerm *.postrm");
    let shown = format!("UNDERCROFT_SETTINGS={settings} system/usr/bin/undercroft config show");
    assert!(shell.run(&shown).contains("/var/lib/undercroft"));

    // systemd only warns of a directive that it does not know, so any output is a failure.
    let verify = "systemd-analyze --root=\"$PWD/system\" --man=no --recursive-errors=no verify";
    assert_eq!(shell.run(&format!("{verify} undercroft.service")), "");
    let security = "systemd-analyze security --offline=true --threshold=25";
    shell.run(&format!("{security} system/usr/lib/systemd/system/undercroft.service"));

    shell.run("mkdir system/var/lib/undercroft; echo kept > system/var/lib/undercroft/object");
    shell.run(&format!("echo '# edited' >> {settings}; {install}; grep '# edited' {settings}"));
    assert_eq!(shell.calls(), [RELOAD, RESTART].concat());

    shell.run(&format!("{dpkg} --remove undercroft; test -e {settings}"));
    assert_eq!(shell.calls(), [STOP, RELOAD].concat());
    shell.run(&format!("{dpkg} --purge undercroft; test ! -e {settings}"));
    shell.run("test ! -e system/usr/bin/undercroft; grep undercroft system/etc/passwd");
    assert_eq!(shell.run("cat system/var/lib/undercroft/object"), "kept\n");
}

#[test]
fn the_rpm_has_the_files_and_its_scripts_restart_only_on_upgrade() {
    needs_packaging!(Program("shellcheck"));
    let shell = ScratchShell::new("rpm");
    let query =
        |format: &str| shell.run(&format!("rpm -qp --queryformat '{format}' \"$OUT\"/*.rpm"));
    let files = query("[%{FILEMODES:perms} %{FILEUSERNAME} %{FILENAMES} %{FILEFLAGS:fflags}\\n]");
    for expected in [
        "-rw-r--r-- root /etc/undercroft/undercroft.toml cn\n",
        "-rwxr-xr-x root /usr/bin/undercroft \n",
        "/usr/lib/systemd/system/undercroft.service",
        "/usr/lib/sysusers.d/undercroft.conf",
        "/usr/share/doc/undercroft/THIRD-PARTY-LICENSES",
        "/usr/share/doc/undercroft/docs/start/install.md d\n",
        "/usr/share/doc/undercroft/sbom.cdx.json",
        "/usr/share/man/man1/undercroft.1.gz",
        "/usr/share/zsh/site-functions/_undercroft",
    ] {
        assert!(files.contains(expected), "{expected} is not in\n{files}");
    }
    assert!(!files.contains("/var/"), "a removal would delete data:\n{files}");
    assert_eq!(query("%{VERSION} %{BUILDTIME}"), format!("{} {EPOCH}", VERSION.replace('-', "~")));
    let is_dynamic = shell.run("readelf --program-headers \"$SERVER\"").contains("INTERP");
    assert_eq!(query("[%{REQUIRENAME}\\n]").contains("libc.so.6"), is_dynamic);

    shell.mock("systemctl");
    shell.mock("systemd-sysusers");
    for tag in ["POSTIN", "PREUN", "POSTUN"] {
        // The scratch folder stands for the sign of a running systemd.
        let script = query(&format!("%{{{tag}}}")).replace("/run/systemd/system", ".");
        std::fs::write(shell.0.join(tag), script).expect("a file can be written");
        shell.run(&format!("shellcheck --shell=sh {tag}"));
    }
    let user = "systemd-sysusers undercroft.conf\n";
    shell.run("sh POSTIN 1");
    assert_eq!(shell.calls(), [user, RELOAD].concat());
    shell.run("sh POSTIN 2; sh PREUN 1; sh POSTUN 1");
    assert_eq!(shell.calls(), [user, RELOAD, RELOAD, RESTART].concat());
    shell.run("sh PREUN 0; sh POSTUN 0");
    assert_eq!(shell.calls(), [STOP, RELOAD].concat());
}

#[test]
fn the_image_serves_by_itself_and_in_compose_files_written_for_minio() {
    let flags = "--net --pid --fork --kill-child --mount-proc";
    needs_packaging!(Python, Program("ip"), Program("skopeo"), Program("umoci"), Namespaces(flags));
    ScratchShell::new("image").run(&format!(
        "unshare {flags} \"$REPOSITORY/.venv/bin/python\" -B \
         \"$REPOSITORY/crates/testing/conformance/clients/suites/deploy/containers.py\" \
         \"$OUT\"/*64.oci.tar \"$REPOSITORY\"/crates/testing/xtask/tests/compose/*.yaml"
    ));
}

#[test]
fn the_second_image_runs_shell_scripts_and_stands_in_for_mc() {
    let flags = "--net --pid --fork --kill-child --mount-proc";
    needs_packaging!(Python, Program("ip"), Program("skopeo"), Program("umoci"), Namespaces(flags));
    ScratchShell::new("compat").run(&format!(
        "unshare {flags} \"$REPOSITORY/.venv/bin/python\" -B \
         \"$REPOSITORY/crates/testing/conformance/clients/suites/deploy/compat_image.py\" \
         \"$OUT\"/*.compat.oci.tar \"$REPOSITORY\"/crates/testing/xtask/tests/with-shell.yaml"
    ));
}

#[test]
fn the_archive_for_docker_has_the_same_image_under_its_name() {
    needs_packaging!(Program("skopeo"));
    let shell = ScratchShell::new("docker");
    let inspect =
        |image: &str| shell.run(&format!("skopeo --tmpdir . inspect --config --raw {image}"));
    let config =
        inspect(&format!("docker-archive:$(ls \"$OUT\"/*64.docker.tar):undercroft:{VERSION}"));
    assert_eq!(config, inspect("oci-archive:$(ls \"$OUT\"/*64.oci.tar)"));
    assert!(config.contains(r#""Test":["CMD","/usr/bin/undercroft","health"]"#), "{config}");
}

#[test]
fn a_release_reaches_a_registry_and_the_forge() {
    needs_packaging!(
        Python,
        Program("docker-registry"),
        Program("helm"),
        Program("jq"),
        Program("openssl"),
        Program("skopeo"),
        Program("umoci")
    );
    ScratchShell::new("publish")
        .run("\"$REPOSITORY/.venv/bin/python\" -B -m suites.deploy.publishing \"$OUT\"");
}

#[test]
fn make_installs_a_given_program_without_cargo_and_uninstalls_it() {
    needs_packaging!();
    let shell = ScratchShell::new("make");
    shell.mock("cargo");
    let make = "make -s -C \"$REPOSITORY\" BINARY=\"$SERVER\" DESTDIR=\"$PWD/a stage\" PREFIX=/opt";
    shell.run(&format!("umask 077; {make} install"));
    assert_eq!(shell.calls(), "");
    shell.assert_manual("a stage/opt");
    assert_eq!(shell.run("find 'a stage/opt/share/doc' ! -perm -444"), "");
    assert_eq!(
        shell.run("find 'a stage' -name doc -prune -o -type f -size +0 -printf '%P %m\\n' | sort"),
        "opt/bin/undercroft 755\n\
         opt/share/bash-completion/completions/undercroft 644\n\
         opt/share/fish/vendor_completions.d/undercroft.fish 644\n\
         opt/share/man/man1/undercroft.1 644\n\
         opt/share/zsh/site-functions/_undercroft 644\n"
    );
    assert_eq!(shell.run(&format!("{make} uninstall; find 'a stage' -type f")), "");
}
