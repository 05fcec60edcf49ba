//! Temporary keys against the real binary, with boto3, an OIDC provider on loopback and OpenLDAP.
#![allow(clippy::disallowed_methods, reason = "a test has files of its own")]

use conformance::{Client, Launch, OTHER, Scratch, Server};
use servers::Slapd;

/// The directory's passwords protect nothing.
pub(crate) fn directory() -> Slapd {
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
    let client =
        Client::script("access/sts.py", &server, &scratch).env("UC_CERTIFICATE", &certificate);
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

#[test]
fn the_console_signs_in_users_of_ldap_and_oidc() {
    soak::needs!(Python, Program("slapd"), Program("openssl"));
    const TOKEN: &str = "the-admin-token-of-this-test-0123456789";
    let (slapd, scratch) = (directory(), Scratch::with_other_account());
    let certificate = slapd.certificate().display().to_string();
    let free = std::net::TcpListener::bind("127.0.0.1:0").and_then(|socket| socket.local_addr());
    let port = free.expect("a free port").port().to_string();
    let role = |name| format!("--console-oidc-role=arn:aws:iam::{}:role/{name}", OTHER.account);
    let secret = scratch.path().join("ldap.password");
    let server = start(
        launch(&scratch, &slapd.url())
            .arg(format!("--outbound-ca-file={certificate}"))
            .arg(format!("--admin-token={TOKEN}"))
            .arg(format!("--console-oidc-issuer=https://127.0.0.1:{port}/realm"))
            .arg("--console-oidc-client-id=app")
            .arg(format!("--console-oidc-secret-file={}", secret.display()))
            .arg(role("admins"))
            .arg(role("staff")),
    );
    let finished = Client::script("console/federated_logins.py", &server, &scratch)
        .env("UC_CERTIFICATE", &certificate)
        .env("UC_ISSUER_PORT", &port)
        .env("UC_ADMIN_TOKEN", TOKEN)
        .env("UC_TENANT", OTHER.account)
        .succeed();
    assert!(finished.stdout.contains("ran 3 failed 0"), "{finished}");
    server.stop();
}
