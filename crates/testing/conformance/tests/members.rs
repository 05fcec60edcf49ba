//! No request member of botocore's models is ignored: it acts, it is refused, or it is a listed hint.

use std::process::Command;

use conformance::{Launch, Scratch};

use crate::feeds::{LOOPBACK, pass, script};
use crate::keys::started;

/// Makes the certificate of the script's OIDC provider.
const OPENSSL_ARGUMENTS: &str = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=issuer \
    -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE -keyout issuer.key -out issuer.pem";

#[test]
fn each_request_member_is_used_refused_or_harmless() {
    soak::needs!(Python, Program("openssl"));
    let scratch = Scratch::new();
    let mut openssl = Command::new("openssl");
    openssl.args(OPENSSL_ARGUMENTS.split_whitespace()).current_dir(scratch.path());
    let made = openssl.output().expect("openssl runs");
    assert!(made.status.success(), "{made:?}");
    let certificate = scratch.path().join("issuer.pem").display().to_string();
    let flags = ["--nodes=1", "--metadata-replicas=1", "--kms-keys=sample", LOOPBACK];
    let launch = flags.into_iter().fold(Launch::dev(&scratch), Launch::arg);
    let server = started(&launch.arg(format!("--outbound-ca-file={certificate}")));
    pass(script("members/effects.py", &server, &scratch));
    script("members/walk.py", &server, &scratch).env("UC_CERTIFICATE", &certificate).succeed();
    server.stop();
}
