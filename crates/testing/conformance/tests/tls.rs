//! TLS with real clients: self-signed, the operator's files, ACME against Pebble, and the warning without any of them.
#![allow(clippy::disallowed_methods)] // A test has files of its own.

use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use conformance::{
    Client, Launch, Machine, Network, Place, ROOT, Scratch, Server, assert_same_file, get,
    undercroft, write_noise,
};
use servers::Pebble;

/// The CA of the self-signed certificate. Clients run in the scratch folder.
const OWN_CA: &str = "data/meta/tls/ca.pem";
const OBTAINED: &str = "obtained a TLS certificate by ACME";

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn launch(scratch: &Scratch, options: &str) -> Launch {
    words(options).into_iter().fold(Launch::dev(scratch).arg("--nodes=1"), Launch::arg)
}

fn start(scratch: &Scratch, options: &str) -> Server {
    launch(scratch, options).start().unwrap_or_else(|refused| panic!("{}", refused.said))
}

fn port(url: &str) -> u16 {
    url.rsplit(':').next().and_then(|port| port.parse().ok()).expect("a port")
}

fn curl(server: &Server, scratch: &Scratch, options: &str) -> Client {
    Client::system_program("curl", server, scratch)
        .args(&["-sS", "-m", "120"])
        .args(&words(options))
}

/// Whether the S3 listener proves to be `name` to a client that trusts only `ca`.
fn is_trusted_as(server: &Server, scratch: &Scratch, name: &str, ca: &str) -> bool {
    let port = port(server.s3());
    let options = format!("--cacert {ca} --resolve {name}:{port}:127.0.0.1 https://{name}:{port}/");
    curl(server, scratch, &options).run().success()
}

/// Makes `tls.key` with the openssl command `key`, and a certificate `tls.crt` for `names`, in `folder`.
fn make_pair(folder: &Path, key: &str, names: &str) {
    let subject = folder.file_name().expect("a name").display();
    let request = format!(
        "req -x509 -key tls.key -out tls.crt -subj /CN={subject} -addext subjectAltName={names}"
    );
    for line in [key, &request] {
        let done = Command::new("openssl").args(words(line)).current_dir(folder).output();
        assert!(done.as_ref().is_ok_and(|done| done.status.success()), "{line}: {done:?}");
    }
}

const PKCS1: &str = "genrsa -traditional -out tls.key 2048";
const SEC1: &str = "ecparam -genkey -name prime256v1 -out tls.key";
const PKCS8: &str = "genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-384 -out tls.key";

#[test]
fn clients_trust_the_self_signed_certificate() {
    soak::needs!(Python, Program("restic"), Program("curl"));
    let scratch = Scratch::new();
    let server = start(&scratch, "--tls-self-signed --domain s3.test --bucket-log-interval 100ms");
    server.await_log(&format!("export AWS_CA_BUNDLE={}", scratch.path().join(OWN_CA).display()));
    let script = Client::script("requests/tls_clients.py", &server, &scratch);
    script.arg("strict").env("AWS_CA_BUNDLE", OWN_CA).succeed();

    let aws = |line: &str| {
        let aws = Client::python_program("aws", &server, &scratch).env("AWS_CA_BUNDLE", OWN_CA);
        aws.args(&words(line)).succeed().stdout
    };
    let file = scratch.path().join("file");
    write_noise(&file, 9 << 20, 1);
    aws("s3 cp file s3://boto/file");
    aws("s3 cp s3://boto/file back");
    assert_same_file(&file, &scratch.path().join("back"));
    assert!(aws("dynamodb list-tables").contains("notes"));

    for line in ["init", "backup file", "restore latest --target restored"] {
        Client::system_program("restic", &server, &scratch)
            .env("RESTIC_REPOSITORY", &format!("s3:{}/backup", server.s3()))
            .env("RESTIC_PASSWORD", "not a secret")
            .args(&["--no-cache", "--cacert", OWN_CA])
            .args(&words(line))
            .succeed();
    }
    assert_same_file(&file, &scratch.path().join("restored/file"));

    for key in ["ca-key.pem", "self-signed-key.pem"] {
        let stored = std::fs::metadata(scratch.data().join("meta/tls").join(key)).expect("stored");
        assert_eq!(stored.permissions().mode() & 0o077, 0, "{key} is private");
    }
    std::fs::copy(scratch.path().join(OWN_CA), scratch.path().join("copy.pem")).expect("copied");
    let server = server.restart();
    assert!(is_trusted_as(&server, &scratch, "bucket.s3.test", "copy.pem"));
    assert!(!is_trusted_as(&server, &scratch, "other.test", "copy.pem"));
    server.stop();
}

#[test]
fn every_listener_speaks_all_versions_of_tls_and_http() {
    soak::needs!(Program("curl"));
    let scratch = Scratch::new();
    let server = start(&scratch, "--tls-self-signed --s3-prefer-http2");
    let (s3, tables, admin) = (server.s3(), server.tables(), server.admin());
    let run = |options: &str| {
        let client = curl(&server, &scratch, options).args(&["--cacert", OWN_CA, "-o", "out"]);
        client.args(&["-w", "%{http_version} %{http_code}"]).succeed().stdout
    };
    for (url, status) in [(s3, 403), (tables, 200), (admin, 200)] {
        for tls in ["--tls-max 1.2", "--tlsv1.3"] {
            assert_eq!(run(&format!("{tls} --http1.1 {url}")), format!("1.1 {status}"), "{url}");
            assert_eq!(run(&format!("{tls} --http2 {url}")), format!("2 {status}"), "{url}");
        }
        let plain = get(&url.replace("https", "http"), "/").expect("an answer");
        assert_eq!(plain.status, 400);
        assert!(String::from_utf8_lossy(&plain.body).contains("Use https://"));
    }

    // The object is larger than the flow-control window of a stream.
    let user = format!("--http2 -u {}:{}", ROOT.access_key_id, ROOT.secret_access_key);
    let signed =
        format!("{user} --aws-sigv4 aws:amz:us-east-1:s3 -H x-amz-content-sha256:UNSIGNED-PAYLOAD");
    write_noise(&scratch.path().join("file"), 9 << 20, 2);
    // An empty body of undeclared length.
    assert_eq!(run(&format!("{signed} -T - {s3}/two")), "2 200");
    assert_eq!(run(&format!("{signed} -T file {s3}/two/file")), "2 200");
    assert_eq!(run(&format!("{signed} {s3}/two/file")), "2 200");
    assert_same_file(&scratch.path().join("file"), &scratch.path().join("out"));
    assert_eq!(run(&format!("{signed} --head {s3}/two/file")), "2 200");
    assert_eq!(run(&format!("{signed} --head {s3}/two/none")), "2 404");
    assert_eq!(run(&format!("{signed} -X DELETE {s3}/two/file")), "2 204");
    let list = "-H x-amz-target:DynamoDB_20120810.ListTables -H content-type:application/x-amz-json-1.0 -d {}";
    assert_eq!(
        run(&format!("{user} --aws-sigv4 aws:amz:us-east-1:dynamodb {list} {tables}/")),
        "2 200"
    );

    let keys = format!(
        "--access-key-id {} --secret-access-key {}",
        ROOT.access_key_id, ROOT.secret_access_key
    );
    for (face, url) in [("s3", s3), ("tables", tables)] {
        let line = format!(
            "bench {face} --endpoint {url} --ca-file {OWN_CA} {keys} --op put --duration 100ms --concurrency 2"
        );
        undercroft(&scratch, &words(&line)).succeeded();
    }
    server.stop();
}

#[test]
fn the_name_selects_among_the_operators_certificates() {
    soak::needs!(Program("openssl"), Program("curl"));
    let scratch = Scratch::new();
    make_pair(&scratch.folder("first"), PKCS1, "DNS:first.test,IP:127.0.0.1");
    make_pair(&scratch.folder("second"), SEC1, "DNS:*.second.test");
    let mixed = launch(&scratch, "--tls-cert first/tls.crt --tls-key second/tls.key").start();
    let said = mixed.expect_err("a foreign key").said;
    assert!(said.contains("the key in second/tls.key does not belong"), "{said}");
    assert!(!scratch.data().exists(), "a refused start leaves nothing behind");

    let pairs = ["first", "second"]
        .map(|name| format!("--tls-cert {name}/tls.crt --tls-key {name}/tls.key "));
    let server = start(&scratch, &pairs.concat());
    assert!(is_trusted_as(&server, &scratch, "first.test", "first/tls.crt"));
    assert!(is_trusted_as(&server, &scratch, "bucket.second.test", "second/tls.crt"));
    let nameless =
        format!("--cacert first/tls.crt --http2 -o out -w %{{http_version}} {}", server.s3());
    assert_eq!(curl(&server, &scratch, &nameless).succeed().stdout, "1.1", "S3 prefers HTTP/1.1");
    server.stop();
}

#[test]
fn a_certificate_is_exchanged_under_load() {
    soak::needs!(Python, Program("openssl"), Program("curl"));
    let scratch = Scratch::new();
    let path = |name: &str| scratch.path().join(name);
    make_pair(&scratch.folder("old"), SEC1, "IP:127.0.0.1");
    make_pair(&scratch.folder("new"), PKCS8, "IP:127.0.0.1");
    let both = ["old/tls.crt", "new/tls.crt"].map(|name| std::fs::read(path(name)).expect("made"));
    std::fs::write(path("both.pem"), both.concat()).expect("written");
    // Kubernetes mounts a secret in this way.
    for (link, target) in
        [("..data", "old"), ("tls.crt", "..data/tls.crt"), ("tls.key", "..data/tls.key")]
    {
        symlink(target, path(link)).expect("linked");
    }
    let server = start(&scratch, "--tls-cert tls.crt --tls-key tls.key");
    let script = Client::script("requests/tls_clients.py", &server, &scratch)
        .env("AWS_CA_BUNDLE", "both.pem");
    let report = script.args(&["exchange", "..data", "new"]).succeed().report();
    assert!(report["rounds"].as_u64() >= Some(2), "{report}");

    std::fs::copy(path("old/tls.key"), path("new/tls.key")).expect("copied");
    server.await_log("the previous TLS certificate stays in use");
    assert!(is_trusted_as(&server, &scratch, "127.0.0.1", "new/tls.crt"));
    server.stop();
}

#[test]
fn health_reports_a_certificate_that_expires_while_the_server_runs() {
    soak::needs!(Program("curl"));
    let scratch = Scratch::new();
    let issue = |seconds: u64| {
        let end = std::time::UNIX_EPOCH.elapsed().expect("after 1970").as_secs() + seconds;
        let mut params = rcgen::CertificateParams::default();
        params.not_after = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(end);
        let key = rcgen::KeyPair::generate().expect("a key");
        let pem = key.serialize_pem() + &params.self_signed(&key).expect("signed").pem();
        std::fs::write(scratch.path().join("tls.pem"), pem).expect("written");
        format!("undercroft_tls_certificate_expiry_timestamp_seconds {end}")
    };
    let first_end = issue(4);
    let launch = Launch::serve(&scratch, &["a"]).arg("--tls-cert=tls.pem");
    let launch = launch.arg(format!("--node-url={}", Place::Here.url()));
    let server = launch.start().unwrap_or_else(|refused| panic!("{}", refused.said));
    let await_page = |path: &str, text: &str| {
        let (begin, options) = (Instant::now(), format!("--insecure {}{path}", server.admin()));
        while !curl(&server, &scratch, &options).succeed().stdout.contains(text) {
            assert!(begin.elapsed() < Duration::from_secs(60), "{path} lacks {text}");
            conformance::back_off(begin);
        }
    };
    server.await_log("a TLS certificate has expired");
    await_page("/health", "tls.pem expired");
    await_page("/metrics", &first_end);
    await_page("/metrics", "undercroft_certificates_invalid 1");
    await_page("/metrics", "undercroft_node_certificate_expiry_timestamp_seconds");
    await_page("/metrics", &issue(30 * 86_400));
    await_page("/metrics", "undercroft_certificates_invalid 0");
    server.stop();
}

fn acme_options(pebble: &Pebble) -> String {
    let (url, root) = (pebble.directory_url(), pebble.https_root());
    format!(
        "--acme-domain s3.test,tables.test --acme-email admin@s3.test --acme-agree-tos --acme-directory {url} --acme-ca {}",
        root.display()
    )
}

fn await_certificates(server: &Server, count: usize) {
    let begin = Instant::now();
    while server.log().matches(OBTAINED).count() < count {
        assert!(begin.elapsed() < Duration::from_secs(120), "no certificate");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn acme_by_tls_alpn_waits_for_the_ca_and_survives_a_restart() {
    soak::needs!(Program("pebble"), Program("curl"));
    let (scratch, mut pebble) = (Scratch::new(), Pebble::reserve());
    let server = start(&scratch, &acme_options(&pebble));
    assert!(is_trusted_as(&server, &scratch, "s3.test", OWN_CA), "it serves while the CA is away");

    pebble.start(port(server.s3()), Duration::from_secs(24 * 3600));
    await_certificates(&server, 1);
    let root = format!(
        "--cacert {} -o root.pem {}",
        pebble.https_root().display(),
        pebble.issuing_root_url()
    );
    curl(&server, &scratch, &root).succeed();
    assert!(is_trusted_as(&server, &scratch, "s3.test", "root.pem"));
    assert!(is_trusted_as(&server, &scratch, "localhost", OWN_CA));

    // The CA validates at the old port, so only the stored certificate can pass.
    let server = server.restart();
    assert!(is_trusted_as(&server, &scratch, "tables.test", "root.pem"));
    server.stop();
}

#[test]
fn acme_by_http_renews_with_the_same_account() {
    soak::needs!(Program("pebble"));
    let (scratch, mut pebble) = (Scratch::new(), Pebble::reserve());
    let server = start(&scratch, &(acme_options(&pebble) + " --acme-http-listen 127.0.0.1:0"));
    server.await_log("answering ACME challenges");
    let log = server.log();
    let line = log.lines().find(|line| line.contains("answering ACME challenges"));
    let port = port(line.expect("logged").trim_end());
    let unknown = get(&format!("http://127.0.0.1:{port}"), "/.well-known/acme-challenge/none");
    assert_eq!(unknown.expect("an answer").status, 404);

    pebble.start(port, Duration::from_secs(6));
    await_certificates(&server, 2);
    assert_eq!(server.log().matches("registered an ACME account").count(), 1);
    server.stop();
}

#[test]
fn listeners_beyond_loopback_give_one_warning_without_tls() {
    soak::needs!(Python);
    let Some(network) = Network::new(1) else {
        // The binary's unit tests check the warning's text without these rights.
        return;
    };
    let machine = Machine::first(Place::Host(&network, 1));
    let warnings = |launch: &Launch| {
        let server = launch.start().unwrap_or_else(|refused| panic!("{}", refused.said));
        server.await_log("serving S3");
        let log = server.log();
        server.stop();
        log.lines()
            .filter(|line| line.contains("no TLS for"))
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    let plain = warnings(&machine.launch);
    let names_all =
        |line: &String| ["S3 on", "tables on", "admin on"].iter().all(|name| line.contains(name));
    assert!(matches!(&plain[..], [line] if names_all(line)), "{plain:?}");
    assert_eq!(warnings(&machine.launch.clone().arg("--tls-self-signed")), [""; 0]);
}
