//! Loading, selecting, reloading and making certificates, on a simulated disk.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use runtime::disk::{Disk as _, SimDisk};
use runtime::{SimClock, Worker};

use super::self_signed_options;
use crate::tls::files::SmallFiles;
use crate::tls::{PemFiles, Tls, TlsError};

struct Machine {
    disk: Arc<SimDisk>,
    clock: Arc<SimClock>,
}

struct Issued {
    chain: String,
    key: String,
    der: Vec<u8>,
}

fn issue(names: &[&str]) -> Issued {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let made = rcgen::generate_simple_self_signed(names).expect("a certificate");
    let key = made.signing_key.serialize_pem();
    Issued { chain: made.cert.pem(), key, der: made.cert.der().to_vec() }
}

impl Machine {
    fn new() -> Self {
        Self { disk: Arc::new(SimDisk::new(1 << 24, 1)), clock: Arc::default() }
    }

    fn files(&self) -> SmallFiles {
        let disk: Arc<dyn runtime::disk::Disk> = self.disk.clone();
        SmallFiles::new(disk.clone(), Arc::new(disk), self.clock.clone())
    }

    async fn write(&self, name: &str, chain: &str, key: &str) -> PemFiles {
        let path = |extension| Path::new("/etc").join(name).with_extension(extension);
        self.files().replace(&path("crt"), chain.as_bytes()).await.expect("written");
        self.files().replace(&path("key"), key.as_bytes()).await.expect("written");
        PemFiles { chain: path("crt"), key: path("key") }
    }

    async fn load(&self, files: Vec<PemFiles>, own_names: &[&str]) -> Result<Tls, TlsError> {
        let options = crate::tls::TlsOptions { files, ..self_signed_options(own_names) };
        Tls::load(options, self.disk.clone(), self.clock.clone()).await
    }

    /// The certificate that a start serves, and the CA file that it leaves.
    async fn start_self_signed(&self, names: &[&str]) -> (Vec<u8>, Vec<u8>) {
        let tls = self.load(Vec::new(), names).await.expect("loaded");
        tls.start().await.expect("started");
        let ca = self.files().read(&tls.self_signed_ca_file().expect("a CA")).await;
        (served(&tls, None), ca.expect("written"))
    }
}

fn served(tls: &Tls, name: Option<&str>) -> Vec<u8> {
    let of_files = tls.reload.as_ref().map(|reload| &reload.shared);
    let shared = of_files.or(tls.self_signed.as_ref().map(|own| &own.shared)).expect("a source");
    shared.resolver.select(name).expect("a certificate").cert[0].to_vec()
}

async fn poll(worker: &mut impl Worker, times: usize) {
    for _ in 0..times {
        worker.step().await.expect("a step");
    }
}

#[tokio::test]
async fn the_name_selects_the_certificate() {
    let machine = Machine::new();
    let all = [issue(&["first.test"]), issue(&["*.s3.test"]), issue(&["Exact.s3.test"])];
    let mut files = Vec::new();
    for (index, issued) in all.iter().enumerate() {
        files.push(machine.write(&index.to_string(), &issued.chain, &issued.key).await);
    }
    let tls = machine.load(files, &["localhost", "own.s3.test"]).await.expect("loaded");
    tls.start().await.expect("started");
    let index = |name| all.iter().position(|issued| issued.der == served(&tls, name));
    for (name, expected) in [
        ("first.test", Some(0)),
        ("bucket.s3.test", Some(1)),
        ("own.s3.test", Some(1)),
        ("exact.s3.test", Some(2)),
        ("two.labels.s3.test", Some(0)),
        ("s3.test", Some(0)),
        ("localhost", None),
    ] {
        assert_eq!(index(Some(name)), expected, "{name}");
    }
    assert_eq!(index(None), Some(0));
}

#[tokio::test]
async fn one_windows_file_may_hold_key_and_chain() {
    let (machine, issued) = (Machine::new(), issue(&["a.test"]));
    let bundle = format!("\u{feff}{}{}", issued.key, issued.chain).replace('\n', "\r\n");
    let chain = machine.write("a", &bundle, "").await.chain;
    let tls = machine.load(vec![PemFiles { key: chain.clone(), chain }], &[]).await;
    assert_eq!(served(&tls.expect("loaded"), None), issued.der);
}

#[tokio::test]
async fn files_may_be_utf_16_indented_or_have_any_line_ends() {
    let (machine, issued) = (Machine::new(), issue(&["a.test"]));
    let forms: [fn(&str) -> String; 3] = [
        |pem| pem.chars().flat_map(|letter| [letter, '\0']).collect(),
        |pem| format!("pem: |\n{pem}").replace('\n', "\n    "),
        |pem| pem.replace('\n', "\r"),
    ];
    for saved in forms {
        let files = machine.write("a", &saved(&issued.chain), &saved(&issued.key)).await;
        let tls = machine.load(vec![files], &[]).await.expect("loaded");
        assert_eq!(served(&tls, None), issued.der);
    }
}

#[tokio::test]
async fn a_certificate_ends_with_its_issuer() {
    let (machine, key) = (Machine::new(), rcgen::KeyPair::generate().expect("a key"));
    let mut issuer = rcgen::CertificateParams::default();
    issuer.distinguished_name.push(rcgen::DnType::CommonName, "issuer");
    issuer.not_after = rcgen::date_time_ymd(2000, 1, 1);
    let signer = rcgen::Issuer::from_params(&issuer, &key);
    let chain =
        [rcgen::CertificateParams::default().signed_by(&key, &signer), issuer.self_signed(&key)];
    let chain = chain.map(|made| made.expect("signed").pem()).concat();
    let files = machine.write("a", &chain, &key.serialize_pem()).await;
    let tls = machine.load(vec![files], &[]).await.expect("loaded");
    assert_eq!(tls.certificates().list()[0].validity.not_after.seconds(), 946_684_800);
}

#[tokio::test]
async fn errors_name_the_file() {
    let (machine, one, other) = (Machine::new(), issue(&["a.test"]), issue(&["a.test"]));
    let cut_off = one.chain.clone() + &other.chain[..100];
    for (chain, key, expected) in [
        ("", one.key.as_str(), "/etc/a.crt holds no complete"),
        ("0\u{2}\u{1}", one.key.as_str(), "/etc/a.crt is binary, not PEM"),
        (cut_off.as_str(), one.key.as_str(), "/etc/a.crt holds no complete"),
        (one.chain.as_str(), one.chain.as_str(), "/etc/a.key holds no usable private key"),
        (one.chain.as_str(), other.key.as_str(), "the key in /etc/a.key does not belong"),
    ] {
        let files = machine.write("a", chain, key).await;
        let error = machine.load(vec![files], &[]).await.err().expect("refused").to_string();
        assert!(error.starts_with(expected), "{error}");
    }
    let missing = PemFiles { chain: "/etc/a.crt".into(), key: "/etc/none".into() };
    let error = machine.load(vec![missing], &[]).await.err().expect("refused").to_string();
    assert!(error.starts_with("cannot read /etc/none"), "{error}");
}

#[tokio::test]
async fn only_a_whole_and_settled_pair_replaces_the_certificate() {
    let (machine, old, new) = (Machine::new(), issue(&["a.test"]), issue(&["a.test"]));
    let files = machine.write("a", &old.chain, &old.key).await;
    let tls = machine.load(vec![files.clone()], &[]).await.expect("loaded");
    let mut reload = tls.start().await.expect("started").remove(0);
    for (chain, key) in [(&new.chain[..100], &new.key), (&new.chain[..], &old.key)] {
        machine.write("a", chain, key).await;
        poll(&mut reload, 3).await;
        assert_eq!(served(&tls, None), old.der);
    }
    machine.disk.remove(&files.key).expect("removed");
    poll(&mut reload, 3).await;
    machine.write("a", &new.chain, &new.key).await;
    poll(&mut reload, 1).await;
    assert_eq!(served(&tls, None), old.der, "the writer may not have finished");
    poll(&mut reload, 1).await;
    assert_eq!(served(&tls, None), new.der);
}

#[tokio::test]
async fn the_private_ca_outlives_its_certificates() {
    let machine = Machine::new();
    let names = ["localhost", "*.localhost", "127.0.0.1", "::1"];
    machine.load(Vec::new(), &names).await.expect("loaded");
    assert!(!machine.disk.exists(Path::new("/meta")).expect("asked"), "loading writes nothing");
    let (first, ca) = machine.start_self_signed(&names).await;
    assert!(!String::from_utf8_lossy(&ca).contains("PRIVATE"));
    assert_eq!(machine.start_self_signed(&names).await, (first.clone(), ca.clone()));
    let (renamed, same_ca) = machine.start_self_signed(&["s3.test"]).await;
    assert!(renamed != first && same_ca == ca);
    let days = |count: u64| Duration::from_secs(count * 24 * 3600);
    machine.clock.advance(days(240));
    assert_eq!(machine.start_self_signed(&["s3.test"]).await.0, renamed);
    machine.clock.advance(days(5));
    let (renewed, same_ca) = machine.start_self_signed(&["s3.test"]).await;
    assert!(renewed != renamed && same_ca == ca);
}
