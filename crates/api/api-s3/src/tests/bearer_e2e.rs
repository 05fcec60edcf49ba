//! Requests with a bearer token. The test server trusts its client as a proxy, so a header chooses the scheme.

use std::sync::Arc;

use keys::TokenHash;
use kv::lease::BatchIds;
use kv::{Batch, control};
use runtime::Runtime;
use tenancy::Keychain;
use tenancy::access_keys::{AccessKeys, NewKey};
use types::{AccountId, UnixMillis};

use super::support::{Answer, OWNER, Request, Server};

/// A server with the owner's bucket `abc`, and a recorded key of the owner.
struct TokenBench {
    server: Server,
    keys: AccessKeys,
    made: NewKey,
}

impl TokenBench {
    async fn new() -> Self {
        let server = super::billing::finalized_server(Default::default()).await;
        let runtime = Runtime::real();
        let engine = server.engine.clone();
        let writer: BatchIds = Arc::new(move || engine.next_batch_id());
        let account = AccountId::new(1).expect("an account");
        let tenant = tenancy::account::ensure(&*server.kv, writer(), account, UnixMillis(0)).await;
        tenant.expect("the tenant is recorded");
        let keychain = Keychain::new(server.kv.clone(), runtime.clone(), writer.clone());
        let keyring = objects::KeySources::seeded(1).keyring.expect("the keyring of the server");
        assert!(keychain.adopt(keyring).await.expect("answers"));
        let keys = AccessKeys::new(
            server.kv.clone(),
            runtime,
            writer,
            keychain,
            server.credentials.clone(),
        );
        let made = keys.create(account, "test").await.expect("a key");
        server.ask("PUT", "/abc", b"").await.ok(200);
        Self { server, keys, made }
    }

    async fn send(&self, request: Request) -> Answer {
        self.server.send(&secure(request, self.made.token.expose())).await
    }
}

fn secure(request: Request, token: &str) -> Request {
    request.header("authorization", &format!("Bearer {token}")).header("x-forwarded-proto", "https")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_puts_and_gets_until_its_key_is_disabled() {
    let bench = TokenBench::new().await;
    bench.send(Request::new("PUT", "/abc/k").body(b"bytes")).await.ok(200);
    assert_eq!(bench.server.ask("GET", "/abc/k", b"").await.ok(200).text(), "bytes");
    assert_eq!(bench.send(Request::new("GET", "/abc/k")).await.ok(200).text(), "bytes");
    assert_eq!(bench.send(Request::new("GET", "/")).await.ok(200).element("Name"), "abc");
    bench.keys.set_disabled(&bench.made.key.id, true).await.expect("disabled");
    bench.send(Request::new("GET", "/abc/k")).await.refused(403, "InvalidAccessKeyId");
}

#[tokio::test(flavor = "multi_thread")]
async fn plain_http_gives_no_verdict_on_a_token() {
    let bench = TokenBench::new().await;
    for token in [bench.made.token.expose(), "wrong"] {
        let request =
            secure(Request::new("PUT", "/abc/k"), token).header("x-forwarded-proto", "http");
        let answer = bench.server.send(&request).await;
        assert!(answer.refused(403, "AccessDenied").element("Message").contains("HTTPS"));
    }
    bench.server.ask("GET", "/abc/k", b"").await.refused(404, "NoSuchKey");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_token_itself_counts_and_no_reply_repeats_it() {
    let bench = TokenBench::new().await;
    let key = &bench.made.key;
    let token = bench.made.token.expose();
    let with_secret = format!("{}.{}", key.id, key.secret.expose());
    for wrong in ["", key.secret.expose(), &with_secret, &token[..token.len() - 1]] {
        let answer = bench.server.send(&secure(Request::new("GET", "/abc"), wrong)).await;
        answer.refused(403, "InvalidAccessKeyId");
        assert!(wrong.is_empty() || !answer.text().contains(wrong));
    }
    let both = Request::new("GET", "/abc").presign(OWNER, 60);
    bench.send(both).await.refused(400, "InvalidArgument");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_of_an_earlier_release_opens_no_object() {
    let bench = TokenBench::new().await;
    let id = &bench.made.key.id;
    let old = format!("{id}.{}", "a".repeat(40));
    let at = control::ACCESS_KEY.key(&[id]).expect("a key");
    let found = bench.server.kv.get(&at).await.expect("answers").expect("a record");
    let mut record: serde_json::Value = serde_json::from_slice(&found.value).expect("JSON");
    record["token"] = TokenHash::of(&old).to_string().into();
    let mut batch = Batch::default();
    batch.put(at, record.to_string().into_bytes());
    bench.server.kv.commit(bench.server.engine.next_batch_id(), batch).await.expect("answers");
    bench.keys.load().await.expect("answers");

    let answer = bench.server.send(&secure(Request::new("GET", "/abc"), &old)).await;
    assert!(answer.refused(403, "AccessDenied").element("Message").contains("documents API"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_declared_hash_binds_the_body_and_signed_chunks_are_refused() {
    let bench = TokenBench::new().await;
    let put =
        |declared: &str| Request::new("PUT", "/abc/k").header("x-amz-content-sha256", declared);
    bench.send(put(&"0".repeat(64)).body(b"x")).await.refused(400, "XAmzContentSHA256Mismatch");
    let chunks =
        format!("1;chunk-signature={0}\r\nx\r\n0;chunk-signature={0}\r\n\r\n", "0".repeat(64));
    let chunked =
        put("STREAMING-AWS4-HMAC-SHA256-PAYLOAD").header("x-amz-decoded-content-length", "1");
    let answer = bench.send(chunked.body(chunks.as_bytes())).await;
    assert!((400..500).contains(&answer.status), "{answer:?}");
    bench.server.ask("GET", "/abc/k", b"").await.refused(404, "NoSuchKey");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_can_deny_tokens_and_admit_signatures() {
    let bench = TokenBench::new().await;
    let policy = serde_json::json!({"Version": "2012-10-17", "Statement": [{
        "Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::abc/*",
        "Condition": {"StringEquals": {"s3:signatureversion": "Bearer"}},
    }]});
    bench.server.ask("PUT", "/abc?policy", policy.to_string().as_bytes()).await.ok(204);
    bench.send(Request::new("PUT", "/abc/k")).await.refused(403, "AccessDenied");
    bench.server.ask("PUT", "/abc/k", b"").await.ok(200);
}
