//! Pebble, the ACME CA for tests, on free loopback ports. Its own DNS server resolves every name to 127.0.0.1.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// How often, and how many times, a port is tried before the program counts as hung.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const POLLS: u32 = 1200;

/// A CA whose address is known before it runs. Until [`Pebble::start`] it accepts connections and never answers.
pub struct Pebble {
    address: SocketAddr,
    management: SocketAddr,
    /// Keeps the two ports above for this CA.
    reserved: Vec<TcpListener>,
    children: Vec<Child>,
    dir: tempfile::TempDir,
}

fn reserve() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind(("127.0.0.1", crate::free_port())).expect("a port is free");
    let address = listener.local_addr().expect("it is bound");
    (listener, address)
}

impl Pebble {
    /// Reserves the ports and makes the certificate of the CA's HTTPS endpoint.
    ///
    /// # Panics
    /// When the files cannot be written.
    pub fn reserve() -> Self {
        let dir = tempfile::Builder::new().prefix("uc-pebble").tempdir().expect("a directory");
        let made =
            rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate");
        std::fs::write(dir.path().join("https.pem"), made.cert.pem()).expect("it is written");
        std::fs::write(dir.path().join("https.key"), made.signing_key.serialize_pem())
            .expect("it is written");
        let ((first, address), (second, management)) = (reserve(), reserve());
        Self { address, management, reserved: vec![first, second], children: Vec::new(), dir }
    }

    /// The URL of the ACME directory.
    pub fn directory_url(&self) -> String {
        format!("https://{}/dir", self.address)
    }

    /// The file that a client of the CA must trust.
    pub fn https_root(&self) -> PathBuf {
        self.dir.path().join("https.pem")
    }

    /// The URL of the root that signs the issued certificates.
    pub fn issuing_root_url(&self) -> String {
        format!("https://{}/roots/0", self.management)
    }

    /// Starts the CA. It validates both kinds of challenge at `port` of 127.0.0.1, and issues certificates for `lifetime`.
    ///
    /// # Panics
    /// When Pebble is not installed or does not come up.
    pub fn start(&mut self, port: u16, lifetime: Duration) {
        let (dns, dns_management) = {
            let (first, second) = (reserve(), reserve());
            (first.1, second.1)
        };
        let unused = ["-http01=", "-https01=", "-tlsalpn01=", "-defaultIPv6="].map(str::to_owned);
        let used = [format!("-dns01={dns}"), format!("-management={dns_management}")];
        self.spawn("pebble-challtestsrv", &[&unused[..], &used[..]].concat(), dns);
        let Self { address, management, .. } = *self;
        let config = format!(
            r#"{{"pebble": {{"listenAddress": "{address}", "managementListenAddress": "{management}",
                "certificate": "https.pem", "privateKey": "https.key", "httpPort": {port}, "tlsPort": {port},
                "certificateValidityPeriod": {}}}}}"#,
            lifetime.as_secs()
        );
        std::fs::write(self.dir.path().join("config.json"), config).expect("it is written");
        self.reserved.clear();
        self.spawn(
            "pebble",
            &["-config=config.json".to_owned(), format!("-dnsserver={dns}")],
            address,
        );
    }

    /// Runs `program`, and waits until it listens at `address`.
    fn spawn(&mut self, program: &str, arguments: &[String], address: SocketAddr) {
        // `setpriv` makes the system end the program with the thread that started it.
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", program]).args(arguments).current_dir(self.dir.path());
        // No proxy from the environment, and none of the delays and refusals that Pebble adds at random.
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command.env("PEBBLE_VA_NOSLEEP", "1").env("PEBBLE_WFE_NONCEREJECT", "0");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let child = self.children.push_mut(command.spawn().expect("setpriv is installed"));
        for _ in 0..POLLS {
            let is_running = child.try_wait().is_ok_and(|status| status.is_none());
            assert!(is_running, "{program} has ended; `cargo xtask setup` installs it");
            if TcpStream::connect(address).is_ok() {
                return;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        panic!("{program} does not listen at {address}");
    }
}

impl Drop for Pebble {
    fn drop(&mut self) {
        for child in &mut self.children {
            // An error means that it has ended.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
