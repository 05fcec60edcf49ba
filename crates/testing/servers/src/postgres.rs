//! A real PostgreSQL: Debian's package, in a temporary directory, on a unix socket there.

use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::LazyLock;

/// Starts what follows, waits for the end of its own input, and ends what it started.
const KEEPER: &str =
    "\"$@\" & server=$!; cat >/dev/null; kill -QUIT $server 2>/dev/null; wait $server";

/// The user that the server runs as when the tests run as root, which it refuses.
const NOBODY: u32 = 65_534;

/// The default port, which here only names the socket.
const SOCKET_ONLY: u16 = 5432;

/// A running server.
pub struct Postgres {
    dir: tempfile::TempDir,
    port: u16,
    keeper: Option<(Child, ChildStdin)>,
}

fn programs() -> PathBuf {
    let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let dirs = versions.map(|version| version.path().join("bin"));
    let mut found: Vec<PathBuf> = dirs.filter(|dir| dir.join("initdb").exists()).collect();
    found.sort();
    found.pop().expect(
        "PostgreSQL is not installed: run `cargo xtask setup`, or apt-get install postgresql",
    )
}

fn is_root() -> bool {
    std::fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0)
}

/// A command of PostgreSQL as a user that it accepts.
fn command(program: &str) -> Vec<String> {
    let path = programs().join(program).display().to_string();
    if !is_root() {
        return vec![path];
    }
    let user = [format!("--reuid={NOBODY}"), format!("--regid={NOBODY}")];
    ["setpriv".to_owned()]
        .into_iter()
        .chain(user)
        .chain(["--clear-groups".to_owned(), path])
        .collect()
}

/// An empty directory that belongs to the server's user.
fn home() -> tempfile::TempDir {
    let dir = soak::scratch();
    if is_root() {
        std::os::unix::fs::chown(dir.path(), Some(NOBODY), Some(NOBODY)).expect("is ours");
    }
    dir
}

/// Runs a program in `dir` and returns its output.
fn run(words: &[String], arguments: &[&str], dir: &Path) -> Vec<u8> {
    let mut command = Command::new(&words[0]);
    let done = command.args(&words[1..]).args(arguments).current_dir(dir).output().expect("runs");
    assert!(done.status.success(), "{words:?}: {}", String::from_utf8_lossy(&done.stderr));
    done.stdout
}

/// A tar archive of a new data directory. `initdb` takes a second, so each process runs it once.
static NEW_DATA: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let dir = home();
    let access = ["--auth=trust", "--username=uc"];
    let format = ["--no-locale", "--encoding=UTF8", "--wal-segsize=1"];
    let arguments = [&["--no-sync", "-D", "data"][..], &access, &format].concat();
    run(&command("initdb"), &arguments, dir.path());
    run(&["tar".to_owned()], &["-cf", "-", "data"], dir.path())
});

fn unpack(archive: &[u8], dir: &Path) {
    let mut command = Command::new("tar");
    command.args(["-xpf", "-"]).current_dir(dir).stdin(Stdio::piped());
    let mut tar = command.spawn().expect("tar runs");
    let written = tar.stdin.take().expect("is piped").write_all(archive);
    assert!(tar.wait().expect("tar ends").success(), "tar failed; its input: {written:?}");
}

impl Postgres {
    /// Makes and starts one.
    ///
    /// # Panics
    /// When it is not installed, or does not start.
    pub fn start() -> Self {
        let dir = home();
        unpack(&NEW_DATA, dir.path());
        let mut server = Self { dir, port: SOCKET_ONLY, keeper: None };
        server.resume(&[]);
        server
    }

    /// Makes and starts one that also listens on this loopback port, where it demands TLS and a password.
    ///
    /// # Panics
    /// As [`Self::start`].
    pub fn start_with_tls(port: u16, certificate_pem: &str, key_pem: &str) -> Self {
        let dir = home();
        unpack(&NEW_DATA, dir.path());
        let settings = format!("port={port}\nssl=on\n");
        let access = "local all all trust\nhostssl all all 127.0.0.1/32 scram-sha-256\n";
        for (name, text) in [
            ("server.crt", certificate_pem),
            ("server.key", key_pem),
            ("postgresql.auto.conf", settings.as_str()),
            ("pg_hba.conf", access),
        ] {
            let path = dir.path().join("data").join(name);
            std::fs::write(&path, text).expect("is written");
            let private = std::os::unix::fs::PermissionsExt::from_mode(0o600);
            std::fs::set_permissions(&path, private).expect("is ours");
            std::os::unix::fs::chown(&path, is_root().then_some(NOBODY), None).expect("is ours");
        }
        let mut server = Self { dir, port, keeper: None };
        server.resume(&[]);
        server
    }

    /// Starts it again after [`Self::crash`], with these settings (`name=value`).
    ///
    /// # Panics
    /// As [`Self::start`].
    pub fn resume(&mut self, settings: &[&str]) {
        let dir = self.dir.path().display().to_string();
        let data = format!("{dir}/data");
        let mut words = command("postgres");
        words.extend(["-D", &data, "-k", &dir].map(str::to_owned));
        let listen = if self.port == SOCKET_ONLY {
            "listen_addresses="
        } else {
            "listen_addresses=127.0.0.1"
        };
        let fixed = [listen, "max_connections=80", "log_min_messages=fatal"];
        for setting in fixed.iter().chain(settings) {
            words.extend(["-c".to_owned(), (*setting).to_owned()]);
        }
        let log = std::fs::File::create(self.dir.path().join("log")).expect("a log");
        let mut keeper = Command::new("sh")
            .args(["-c", KEEPER, "keeper"])
            .args(&words)
            .current_dir(self.dir.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .expect("starts");
        let input = keeper.stdin.take().expect("is piped");
        self.keeper = Some((keeper, input));
        self.wait_until_ready();
    }

    fn wait_until_ready(&self) {
        let dir = self.dir.path().display().to_string();
        for _ in 0..600 {
            let ready = Command::new(programs().join("pg_isready"))
                .args([
                    "-q",
                    "-h",
                    &dir,
                    "-p",
                    &self.port.to_string(),
                    "-U",
                    "uc",
                    "-d",
                    "postgres",
                ])
                .status();
            if ready.is_ok_and(|status| status.success()) {
                return;
            }
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
        let log = std::fs::read_to_string(self.dir.path().join("log")).unwrap_or_default();
        panic!("PostgreSQL did not start: {log}");
    }

    /// The id of its first process, whose children the others are.
    ///
    /// # Panics
    /// When it does not run.
    pub fn process_id(&self) -> u32 {
        let text =
            std::fs::read_to_string(self.dir.path().join("data/postmaster.pid")).expect("it runs");
        text.lines().next().and_then(|line| line.parse().ok()).expect("an id")
    }

    /// Stops it at once, as a crash does: what was not acknowledged is gone, and it recovers when it is resumed.
    pub fn crash(&mut self) {
        if let Some((mut keeper, input)) = self.keeper.take() {
            drop(input);
            let _: io::Result<_> = keeper.wait();
        }
    }

    /// From its next start on it is a standby of nobody.
    ///
    /// # Panics
    /// When its directory is gone.
    pub fn be_standby(&self) {
        std::fs::File::create(self.dir.path().join("data/standby.signal")).expect("is made");
    }

    /// Where its socket is.
    pub fn socket(&self) -> PathBuf {
        self.dir.path().join(format!(".s.PGSQL.{}", self.port))
    }

    /// The URL of a database, for a role and with a schema.
    pub fn url_of(&self, role: &str, database: &str, schema: &str) -> String {
        let host = self.dir.path().display().to_string().replace('/', "%2F");
        format!("postgres://{role}:sesame@{host}/{database}?schema={schema}")
    }

    /// The URL of a schema in the first database, for its owner.
    pub fn url(&self, schema: &str) -> String {
        self.url_of("uc", "postgres", schema)
    }

    /// Runs statements as the owner, each by itself, and gives what the last printed.
    ///
    /// # Panics
    /// When one fails.
    pub fn sql(&self, database: &str, statements: &str) -> String {
        let dir = self.dir.path().display().to_string();
        let done = Command::new(programs().join("psql"))
            .args(["-X", "-A", "-t", "-q", "-v", "ON_ERROR_STOP=1"])
            .args([
                "-h",
                &dir,
                "-p",
                &self.port.to_string(),
                "-U",
                "uc",
                "-d",
                database,
                "-c",
                statements,
            ])
            .output()
            .expect("runs");
        assert!(done.status.success(), "{statements}: {}", String::from_utf8_lossy(&done.stderr));
        String::from_utf8_lossy(&done.stdout).trim().to_owned()
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.crash();
    }
}
