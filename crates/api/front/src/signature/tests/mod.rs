//! Tests of the verifier: AWS's published examples, AWS's own signer as an oracle, and refusals.

mod client;
mod examples;
mod oracle;
mod proxies;
mod refusals;

use http::Request;
use http::request::{Builder, Parts};
use tenancy::{AccessKey, Credentials, Principal, Secret};
use types::{AccessKeyId, AccountId, UnixMillis};

use super::*;

/// The access key of AWS's examples.
const KEY: &str = "AKIDEXAMPLE";
const SECRET: &str = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";
const DATE: &str = "20150830T123600Z";
/// The moment of [`DATE`].
const NOW: UnixMillis = UnixMillis(1_440_938_160_000);

#[test]
fn failures_at_the_same_address_never_stall_a_generated_key() {
    use futures::FutureExt as _;
    use tenancy::CredentialKind::{Configured, Recorded};

    let ledger =
        crate::guesses::GuessLedger::new(std::sync::Arc::new(runtime::SimClock::default()));
    let pacer = crate::GuessPacer::new(ledger.into(), [10, 0, 0, 1].into());
    let attempt = |verdict| paced(&pacer, KEY, verdict, |it| it).now_or_never();
    let root = Principal::root(
        AccountId::new(7).expect("an account"),
        AccessKeyId::new(KEY).expect("an id"),
    );
    let signer = |credential| Ok(Principal { credential, ..root.clone() });
    (0..100).for_each(|_| drop(attempt(Err(SignatureError::Mismatch))));
    assert_eq!(attempt(signer(Recorded)), Some(signer(Recorded)));
    for verdict in [signer(Configured), Err(SignatureError::Mismatch)] {
        assert_eq!(attempt(verdict), Some(Err(SignatureError::Throttled)));
    }
}

fn verifier(secret: &str) -> Verifier {
    let (account, id) = (AccountId::new(7), AccessKeyId::new(KEY));
    let (account, id) = (account.expect("an account"), id.expect("an id"));
    Verifier::new(Credentials::new([AccessKey {
        kind: tenancy::CredentialKind::Configured,
        account,
        id,
        secret: Secret::new(secret),
    }]))
}

fn head(request: Builder) -> Parts {
    request.body(()).expect("a request").into_parts().0
}

/// Verifies a request for a service other than S3 at [`NOW`].
fn verify(head: &Parts, body: &[u8], service: Service) -> Result<Principal, SignatureError> {
    verifier(SECRET)
        .check_head(head, Claim::from_header(&head.headers, service)?, NOW)?
        .verify(body)
}

/// Verifies a request for S3 with the steps that its face takes.
fn verify_s3(head: &Parts, secret: &str, now: UnixMillis) -> Result<Principal, SignatureError> {
    let query = Query::parse(head.uri.query()).expect("a query");
    let claim = Claim::for_s3(Claim::locate(&head.headers, &query)?, &head.headers, &query)?;
    claim.check_coverage(&head.headers)?;
    claim.check_time(now)?;
    Ok(verifier(secret).verify_s3(&claim, head, &query, &head.headers, now)?.principal)
}

/// The `Authorization` header of a request on the day of [`DATE`].
fn authorization(service: Service, names: &str, signature: &str) -> String {
    let credential = format!("{KEY}/20150830/us-east-1/{}/aws4_request", service.name());
    format!("{ALGORITHM} Credential={credential}, SignedHeaders={names}, Signature={signature}")
}

const IAM: Service = Service("iam");
const IAM_HEADERS: &str = "content-type;host;x-amz-date";
const IAM_SIGNATURE: &str = "5d672d79c15b13162d9279b0855cfba6789a8edb4c82c400e06b5924a6f2b5d7";

/// The example of IAM's documentation, without its `Authorization` header.
fn unsigned_example() -> Builder {
    Request::get("/?Action=ListUsers&Version=2010-05-08")
        .header("host", "iam.amazonaws.com")
        .header("content-type", "application/x-www-form-urlencoded; charset=utf-8")
        .header("x-amz-date", DATE)
}

fn example() -> Builder {
    unsigned_example().header("authorization", authorization(IAM, IAM_HEADERS, IAM_SIGNATURE))
}
