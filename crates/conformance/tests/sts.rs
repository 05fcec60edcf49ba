//! Temporary keys against the real binary, with boto3, an OIDC provider on loopback and OpenLDAP.
#![allow(clippy::disallowed_methods, reason = "a test has files of its own")]

use conformance::{Client, Launch, OTHER, Scratch, Server};
use servers::Slapd;

/// The directory's passwords protect nothing.
fn directory() -> Slapd {
    let entries = [
        ("reader", "userPassword: reads"),
        ("Ada (R&D)", "uid: Ada\nuserPassword: ada's"),
        ("bob", "uid: bob\nuserPassword: bob's"),
        ("readers", "member: cn=Ada (R&D),cn=example"),
        ("omer", "uid:: w5ZtZXI=\nuserPassword: omer's"),
        ("S3 Admins", "member: cn=omer,cn=example"),
        ("unmapped", "member: cn=bob,cn=example"),
    ];
    let entry =
        |(cn, more)| format!("dn: cn={cn},cn=example\nobjectClass: entry\ncn: {cn}\n{more}\n\n");
    Slapd::start(&format!(
        "dn: cn=example\nobjectClass: entry\ncn: example\n\n{}",
        entries.map(entry).concat()
    ))
}

fn launch(scratch: &Scratch, url: &str) -> Launch {
    let password = scratch.path().join("ldap.password");
    std::fs::write(&password, "\u{feff}reads\r\n").expect("it is written");
    Launch::light(scratch)
        .arg(format!("--ldap-url={url}"))
        .arg(format!("--ldap-tenant={}", OTHER.account))
        .arg("--ldap-bind-dn=cn=reader,cn=example")
        .arg(format!("--ldap-bind-password-file={}", password.display()))
        .arg("--ldap-user-base=cn=example")
        .arg("--ldap-user-filter=(&(objectClass=entry)(!(cn=read*))(uid=%s))")
        .arg("--ldap-group-map=s3 admins=storage")
        .arg("--ldap-group-base=cn=example")
}

fn start(launch: Launch) -> Server {
    launch
        .arg("--allow-outbound=127.0.0.1")
        .start()
        .unwrap_or_else(|refused| panic!("{}", refused.said))
}

/// Runs these test cases of the script against a server that trusts the directory's certificate.
fn script(slapd: &Slapd, url: &str, cases: &[&str], tests: u32) {
    let (scratch, certificate) =
        (Scratch::with_other_account(), slapd.certificate().display().to_string());
    let server = start(launch(&scratch, url).arg(format!("--outbound-ca-file={certificate}")));
    let client = Client::script("sts.py", &server, &scratch).env("UC_CERTIFICATE", &certificate);
    let finished = client.args(cases).succeed();
    assert!(finished.stdout.contains(&format!("ran {tests} failed 0")), "{finished}");
    let log = server.log();
    assert!(!log.contains("ada's") && !log.contains("panicked at"), "{log}");
    server.stop();
}

#[test]
fn sessions_of_keys_roles_web_identities_and_ldap_users() {
    soak::needs!(Python, Program("slapd"), Program("openssl"), Program("curl"));
    let slapd = directory();
    script(&slapd, &slapd.url(), &[], 17);
}

#[test]
fn a_directory_must_be_listed_and_have_a_trusted_certificate() {
    soak::needs!(Python, Program("slapd"), Program("openssl"), Program("curl"));
    let (slapd, scratch) = (directory(), Scratch::with_other_account());
    script(&slapd, &slapd.tls_url(), &["Directory.test_groups_give_rights"], 1);

    let refused = launch(&scratch, &slapd.tls_url()).start().expect_err("loopback is not listed");
    assert!(refused.said.contains("--allow-outbound"), "{}", refused.said);

    let server = start(launch(&scratch, &slapd.url()));
    let login = "/?Action=AssumeRoleWithLDAPIdentity&Version=2011-06-15&LDAPUsername=ada&LDAPPassword=ada%27s";
    let reply = conformance::post(server.s3(), login).expect("a reply").text();
    assert!(reply.contains("<Code>IDPCommunicationError</Code>"), "{reply}");
    server.await_log("certificate");
    server.stop();
}
