//! OpenLDAP's server on two free loopback ports: one for `ldap://` with StartTLS, one for `ldaps://`.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
const POLLS: u32 = 3000;
/// Another process may take a port between its choice and the start.
const STARTS: u32 = 5;
/// Needs no schema file and no module. Like Active Directory, the server takes a bind with an empty password as anonymous.
const CONFIG: &str = "\
attributetype ( 2.5.4.31 NAME 'member' SUP distinguishedName )
objectclass ( 2.25.1 NAME 'entry' SUP top STRUCTURAL MUST cn MAY ( uid $ userPassword $ member ) )
TLSCertificateFile tls.pem
TLSCertificateKeyFile tls.key
allow bind_anon_dn
database ldif
directory entries
suffix cn=example
access to attrs=userPassword by anonymous auth
access to * by dn.exact=cn=reader,cn=example read by * auth
";

/// A directory under `cn=example`, whose entries have the class `entry`. Only `cn=reader,cn=example` may search it.
pub struct Slapd {
    plain: SocketAddr,
    tls: SocketAddr,
    child: Child,
    dir: tempfile::TempDir,
}

impl Slapd {
    /// Starts a server with the entries of `ldif`.
    ///
    /// # Panics
    /// When slapd is not installed or does not come up.
    pub fn start(ldif: &str) -> Self {
        let dir = tempfile::Builder::new().prefix("uc-slapd").tempdir().expect("a directory");
        let made =
            rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
        let (certificate, key) = (made.cert.pem(), made.signing_key.serialize_pem());
        let files = [
            ("tls.pem", &*certificate),
            ("tls.key", &key),
            ("slapd.conf", CONFIG),
            ("all.ldif", ldif),
        ];
        for (name, text) in files {
            std::fs::write(dir.path().join(name), text).expect("it is written");
        }
        std::fs::create_dir(dir.path().join("entries")).expect("it is made");
        let added = command(dir.path(), &["-T", "add", "-l", "all.ldif"]).status();
        assert!(
            added.is_ok_and(|status| status.success()),
            "slapd fails; `cargo xtask setup` installs it"
        );
        for _ in 0..STARTS {
            let free = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").expect("a port is free"));
            let [plain, tls] = free.map(|listener| listener.local_addr().expect("it is bound"));
            let urls = format!("ldap://{plain} ldaps://{tls}");
            let mut command = command(dir.path(), &["-d", "0", "-h", &urls]);
            let mut child = command.spawn().expect("setpriv is installed");
            if listens(&mut child, [plain, tls]) {
                return Self { plain, tls, child, dir };
            }
            let _ = (child.kill(), child.wait());
        }
        panic!("slapd does not come up");
    }

    /// Its URL with `ldap://`.
    pub fn url(&self) -> String {
        format!("ldap://{}", self.plain)
    }

    /// Its URL with `ldaps://`.
    pub fn tls_url(&self) -> String {
        format!("ldaps://{}", self.tls)
    }

    /// Its self-signed certificate for 127.0.0.1. The key has the same path with the extension `key`.
    pub fn certificate(&self) -> PathBuf {
        self.dir.path().join("tls.pem")
    }
}

fn command(dir: &Path, arguments: &[&str]) -> Command {
    let unpacked = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../.servers/usr"));
    let slapd = Some(unpacked.join("sbin/slapd")).filter(|path| path.exists());
    // `setpriv` makes the system end the server with the thread that started it.
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL"]).arg(slapd.unwrap_or_else(|| "slapd".into()));
    let libraries = unpacked.join(format!("lib/{}-linux-gnu", std::env::consts::ARCH));
    command.args(arguments).args(["-f", "slapd.conf"]).env("LD_LIBRARY_PATH", libraries);
    command.current_dir(dir).stdin(Stdio::null()).stdout(Stdio::null());
    command
}

fn listens(child: &mut Child, addresses: [SocketAddr; 2]) -> bool {
    for _ in 0..POLLS {
        if !child.try_wait().is_ok_and(|status| status.is_none()) {
            break;
        }
        if addresses.iter().all(|address| TcpStream::connect(address).is_ok()) {
            return true;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    false
}

impl Drop for Slapd {
    fn drop(&mut self) {
        // An error means that it has ended.
        let _ = (self.child.kill(), self.child.wait());
    }
}
