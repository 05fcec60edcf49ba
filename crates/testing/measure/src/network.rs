//! Gives each machine of a cluster a network namespace, on a bridge that joins them.
//!
//! The measurement first moves into a namespace of its own, which holds the bridges and the load
//! generator. No namespace has a name, so the kernel removes all of it with the last process, and
//! the host's network never changes.

use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};

use anyhow::{Context as _, ensure};

use super::process::output;

/// Holds the namespace in which the measurement began, once it has left that.
const OUTER_NAMESPACE: &str = "MEASURE_OUTER_NAMESPACE";
const OWN_NAMESPACE: &str = "/proc/self/ns/net";

/// Whether [`isolate`] has started this process.
pub(super) fn is_isolated() -> bool {
    let outer = std::env::var_os(OUTER_NAMESPACE).map(PathBuf::from);
    outer.zip(std::fs::read_link(OWN_NAMESPACE).ok()).is_some_and(|(outer, own)| outer != own)
}

/// Fails unless this user may create namespaces.
pub(super) fn ensure_permitted() -> anyhow::Result<()> {
    let tried = output(Command::new("unshare").args(["--net", "ip", "link", "set", "lo", "up"]));
    tried.map(drop).context(
        "a cluster runs in network namespaces, which need root, util-linux and iproute2: \
         build first, then run this as root with --binary",
    )
}

/// Starts this program again in an empty network namespace, and returns only there.
pub(super) fn isolate() -> anyhow::Result<()> {
    if is_isolated() {
        return ip(&mut Command::new("ip"), "link set lo up");
    }
    let mut again = Command::new("unshare");
    again.arg("--net").arg(std::env::current_exe()?).args(std::env::args_os().skip(1));
    let error = again.env(OUTER_NAMESPACE, std::fs::read_link(OWN_NAMESPACE)?).exec();
    Err(error).context("cannot start unshare")
}

fn ip(command: &mut Command, words: &str) -> anyhow::Result<()> {
    output(command.args(words.split(' '))).map(drop).with_context(|| format!("ip {words}"))
}

/// Makes a bridge with its own subnet, and `count` hosts on it.
pub(super) fn hosts(count: u8) -> anyhow::Result<Vec<NetworkHost>> {
    static BRIDGES: AtomicU16 = AtomicU16::new(0);
    ensure!(is_isolated(), "a bridge would change the host's network");
    let number = BRIDGES.fetch_add(1, Ordering::Relaxed);
    let ([high, low], bridge) = (number.to_be_bytes(), format!("br{number}"));
    let here = |words: String| ip(&mut Command::new("ip"), &words);
    here(format!("link add {bridge} up type bridge"))?;
    here(format!("address add 10.{high}.{low}.254/24 dev {bridge}"))?;
    let connect = |last: u8| {
        let host = NetworkHost::new(Ipv4Addr::new(10, high, low, last))?;
        let peer = format!("peer name eth0 netns {}", host.holder.id());
        here(format!("link add {bridge}-{last} up master {bridge} type veth {peer}"))?;
        let address = format!("address add {}/24 dev eth0", host.address);
        for words in [address.as_str(), "link set eth0 up", "link set lo up"] {
            ip(&mut host.command(Path::new("ip")), words)?;
        }
        Ok(host)
    };
    (1..=count).map(connect).collect()
}

/// A network namespace with one address.
pub(super) struct NetworkHost {
    /// Keeps the namespace alive until its input closes, also while the server restarts.
    holder: Child,
    pub(super) address: Ipv4Addr,
}

impl NetworkHost {
    fn new(address: Ipv4Addr) -> anyhow::Result<Self> {
        let mut command = Command::new("unshare");
        command.args(["--net", "sh", "-c", "echo; read -r _"]);
        let holder = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let mut host = Self { holder, address };
        // Until the shell prints, the holder may still be in this program's namespace.
        let said = host.holder.stdout.as_mut().context("no pipe")?;
        std::io::Read::read_exact(said, &mut [0]).context("cannot make a network namespace")?;
        Ok(host)
    }

    /// The directory of this host's machine, in a cluster with the name `dir`.
    pub(super) fn dir(&self, dir: &Path) -> PathBuf {
        let mut name = dir.as_os_str().to_owned();
        name.push(format!("-{}", self.address.octets()[3]));
        name.into()
    }

    /// A command that runs `program` on this host. `nsenter` does not fork, so the id is the program's.
    pub(super) fn command(&self, program: &Path) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/proc/{}/ns/net", self.holder.id())).arg(program);
        command
    }
}

impl Drop for NetworkHost {
    fn drop(&mut self) {
        // `wait` closes the holder's input first.
        let _ = self.holder.wait();
    }
}
