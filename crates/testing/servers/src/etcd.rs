//! Real members of etcd, on free ports of the loopback.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// How often a member is asked whether it answers, and how long it may take to say so.
const LOOK: Duration = Duration::from_millis(100);
const PATIENCE: Duration = Duration::from_secs(5);
/// Looks until members count as hung.
const LOOKS: u32 = 600;

/// One member. It is ended when it is dropped, and by the system when the thread that started it ends.
pub struct Member {
    child: Child,
    arguments: Vec<String>,
    address: String,
}

impl Member {
    fn start(arguments: Vec<String>, address: String) -> Self {
        Self { child: spawn(&arguments), arguments, address }
    }

    /// Where clients find it: `host:port`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// As `kill -9` does.
    pub fn kill(&mut self) {
        // An error means that it has ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Starts it on what it left, and does not wait for it.
    ///
    /// # Panics
    /// When its program is not there.
    pub fn restart(&mut self) {
        self.kill();
        self.child = spawn(&self.arguments);
    }

    /// Lets it stand still (`-STOP`), or go on (`-CONT`).
    ///
    /// # Panics
    /// When it does not run.
    pub fn signal(&self, name: &str) {
        let done = Command::new("kill").args([name, &self.child.id().to_string()]).status();
        assert!(done.is_ok_and(|status| status.success()), "it runs");
    }

    /// Requests that have passed its first look and are not carried out yet.
    ///
    /// # Panics
    /// When it does not answer.
    pub fn proposals(&self) -> u64 {
        let text = self.get("/metrics").expect("it answers");
        let pending =
            |line: &str| line.strip_prefix("etcd_server_proposals_pending ")?.parse().ok();
        text.lines().find_map(pending).expect("a figure")
    }

    fn get(&self, path: &str) -> std::io::Result<String> {
        let address: SocketAddr = self.address.parse().map_err(std::io::Error::other)?;
        let mut stream = TcpStream::connect_timeout(&address, PATIENCE)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.write_all(format!("GET {path} HTTP/1.0\r\nhost: x\r\n\r\n").as_bytes())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(answer)
    }

    fn is_running(&mut self) -> bool {
        self.child.try_wait().is_ok_and(|status| status.is_none())
    }

    /// Whether it answers, and a majority stands behind it.
    fn is_healthy(&self) -> bool {
        self.get("/health").is_ok_and(|answer| answer.contains("\"health\":\"true\""))
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.kill();
    }
}

fn spawn(arguments: &[String]) -> Child {
    // Where it is put when the system has none.
    let unpacked = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../.servers/usr/bin/etcd");
    let etcd = if Path::new(unpacked).exists() { unpacked } else { "etcd" };
    // `setpriv` makes the system end the member with the thread that started it.
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", etcd]).args(arguments);
    // Idle threads of Go's scheduler spin, and its collector runs often on a small heap.
    command.env("GOMAXPROCS", "1").env("GOGC", "400");
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.spawn().expect("setpriv and etcd are there: `cargo xtask setup` installs them")
}

/// Members of one cluster.
pub struct Etcd {
    /// All of them.
    pub members: Vec<Member>,
    dir: tempfile::TempDir,
}

impl Etcd {
    /// Starts so many members with these additional arguments, and waits until one answers.
    ///
    /// # Panics
    /// When none does.
    pub fn start(count: usize, extra: &[&str]) -> Self {
        // A port may be taken by somebody else in between; then it is tried again with others.
        for _ in 0..5 {
            let mut cluster = Self::spawn(count, extra);
            if cluster.is_up() {
                return cluster;
            }
        }
        panic!("etcd does not come up; is it the package's, 3.4 or newer?");
    }

    fn spawn(count: usize, extra: &[&str]) -> Self {
        let dir = soak::scratch();
        let ports = (0..2 * count).map(|_| crate::free_port()).collect::<Vec<_>>();
        let (clients, peers) = ports.split_at(count);
        let url = |port: &u16| format!("http://127.0.0.1:{port}");
        let named = peers.iter().enumerate().map(|(i, port)| format!("m{i}={}", url(port)));
        let all = named.collect::<Vec<_>>().join(",");
        let member = |index: usize| {
            let (client, peer) = (url(&clients[index]), url(&peers[index]));
            let data = dir.path().join(format!("m{index}"));
            let pairs = [
                ("--name", format!("m{index}")),
                ("--data-dir", data.display().to_string()),
                ("--listen-client-urls", client.clone()),
                ("--advertise-client-urls", client),
                ("--listen-peer-urls", peer.clone()),
                ("--initial-advertise-peer-urls", peer),
                ("--initial-cluster", all.clone()),
            ];
            let own = pairs.into_iter().flat_map(|(name, value)| [name.to_owned(), value]);
            let arguments = own.chain(extra.iter().map(|text| (*text).to_owned())).collect();
            Member::start(arguments, format!("127.0.0.1:{}", clients[index]))
        };
        let members = (0..count).map(member).collect();
        Self { members, dir }
    }

    /// Waits until a member answers; false when one has ended, or none does for long.
    pub fn is_up(&mut self) -> bool {
        for _ in 0..LOOKS {
            if self.members.iter_mut().any(|member| !member.is_running()) {
                return false;
            }
            if self.members.iter().any(Member::is_healthy) {
                return true;
            }
            std::thread::sleep(LOOK);
        }
        false
    }

    /// Keeps a copy of what the first member has, which must have ended.
    ///
    /// # Panics
    /// When it cannot be copied.
    pub fn save(&self) {
        self.copy("m0", "saved");
    }

    /// Puts that copy back, as one does who restores a snapshot. The member must have ended.
    ///
    /// # Panics
    /// When it cannot be copied.
    pub fn go_back(&self) {
        self.copy("saved", "m0");
    }

    fn copy(&self, from: &str, to: &str) {
        let (from, to) = (self.dir.path().join(from), self.dir.path().join(to));
        let script = "rm -rf \"$2\" && cp -a \"$1\" \"$2\"";
        let mut command = Command::new("sh");
        let done = command.args(["-c", script, "copy"]).args([from, to]).status();
        assert!(done.is_ok_and(|status| status.success()), "it is copied");
    }

    /// All members, as a URL names them: `host:port,host:port`.
    pub fn addresses(&self) -> String {
        let addresses: Vec<&str> = self.members.iter().map(Member::address).collect();
        addresses.join(",")
    }

    /// `etcd://` with all members and this prefix, which begins with a slash.
    pub fn url(&self, prefix: &str) -> String {
        format!("etcd://{}{prefix}", self.addresses())
    }
}
