//! The payer of each kind of request, and the allowances of a rate limit.

use std::sync::Arc;

use front::{RateLimits, TenantTraffic};
use tenancy::ObjectRef;
use tenancy::metering::{MeteredRequest, RateLimit, RequestMeter, Resource};
use tokio::sync::mpsc;
use types::{AccountId, BatchId, SessionId, UnixMillis};

use super::support::{OTHER, OWNER, Request, Server};
use crate::S3Limits;

const POLICY: &[u8] = br#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":"*",
"Action":["s3:GetObject","s3:PutObject"],"Resource":"arn:aws:s3:::shop/public*"}}"#;
const WEBSITE: &[u8] =
    b"<WebsiteConfiguration><IndexDocument><Suffix>public</Suffix></IndexDocument></WebsiteConfiguration>";
const FORM: &[u8] = b"--x\r\nContent-Disposition: form-data; name=\"key\"\r\n\r\npublic2\r\n\
--x\r\nContent-Disposition: form-data; name=\"file\"; filename=\"f\"\r\n\r\nabc\r\n--x--\r\n";

/// Sends each request as a line of text, with its bytes in and out.
struct TextMeter(mpsc::UnboundedSender<(String, u64, u64)>);

impl RequestMeter for TextMeter {
    fn count(&self, request: &MeteredRequest<'_>) {
        let payer = request.payer.map_or("-".to_owned(), |payer| match &payer.resource {
            Resource::Bucket(name) => format!("{}/{name}", payer.tenant),
            _ => payer.tenant.to_string(),
        });
        let (status, payer) = (request.status.unwrap_or(0), payer.trim_start_matches('0'));
        let kind = if request.is_write { "write" } else { "read" };
        let key = request.read_key.map(|key| format!(" {}", key.as_str())).unwrap_or_default();
        let _ = self.0.send((
            format!("{status} {payer} {kind}{key}"),
            request.bytes_in,
            request.bytes_out,
        ));
    }

    fn count_copy_source(&self, ObjectRef { bucket, key }: &ObjectRef) {
        let _ = self.0.send((format!("source {}/{}", bucket.name, key.as_str()), 0, 0));
    }
}

pub(super) async fn finalized_server(traffic: TenantTraffic) -> Server {
    let server = Server::start_metered(S3Limits::default(), traffic).await;
    let (mut batch, session) = (kv::Batch::default(), SessionId::new(1 << 20));
    batch.put(kv::control::VERSION.key(&[]).expect("a key"), br#"{"v":1,"uses":2}"#.to_vec());
    server.kv.open_session(session, "test", UnixMillis(0)).await.expect("a session");
    server.kv.commit(BatchId { session, sequence: 1 }, batch).await.expect("committed");
    server
}

#[tokio::test]
async fn the_owner_pays_for_each_request_that_it_allows() {
    let ((meter, mut counted), limits) = (mpsc::unbounded_channel(), RateLimits::default());
    let traffic = TenantTraffic::new(vec![Arc::new(TextMeter(meter))], limits.clone());
    let server = finalized_server(traffic).await;
    let (get, put) = (|path| Request::new("GET", path), |path| Request::new("PUT", path));
    let page = |path| get(path).header("host", "shop.web.test");
    let form =
        Request::new("POST", "/shop").header("content-type", "multipart/form-data; boundary=x");
    let copy = || put("/mine/copy").header("x-amz-copy-source", "/shop/public");
    server.send(&get("/minio/health/live")).await.ok(200);
    for (request, wanted) in [
        (put("/shop").sign(OWNER), "200 1 write"),
        (put("/mine").sign(OTHER), "200 2 write"),
        (Request::new("DELETE", "/shop?publicAccessBlock").sign(OWNER), "204 1/shop write"),
        (put("/shop?policy").body(POLICY).sign(OWNER), "204 1/shop write"),
        (put("/shop?website").body(WEBSITE).sign(OWNER), "200 1/shop write"),
        (put("/shop/public").body(b"hello").sign(OWNER), "200 1/shop write"),
        (form.body(FORM), "204 1/shop write"),
        (get("/").sign(OWNER), "200 1 read"),
        (get("/shop?list-type=2").sign(OWNER), "200 1/shop read"),
        (get("/shop/missing").sign(OWNER), "404 1/shop read"),
        (get("/shop/public").sign(OTHER), "200 1/shop read public"),
        (get("/shop/public"), "200 1/shop read public"),
        (Request::new("HEAD", "/shop/public"), "200 1/shop read"),
        (page("/"), "200 1/shop read public"),
        (copy().header("x-amz-copy-source-if-match", "\"0\"").sign(OTHER), "412 2/mine write"),
        (get("/shop/private").sign(OTHER), "403 2 read"),
        (get("/shop/private"), "403 - read"),
        (get("/shop/public-but-missing"), "403 - read"),
        (page("/private"), "403 - read"),
        (get("/missing/key").sign(OTHER), "404 2 read"),
        (get("/missing/key"), "404 - read"),
    ] {
        let answer = server.send(&request).await;
        let wanted = (wanted.to_owned(), request.body.len() as u64, answer.body.len() as u64);
        assert_eq!(counted.recv().await, Some(wanted), "{}: {}", request.path, answer.text());
    }

    server.send(&copy().sign(OTHER)).await.ok(200);
    for wanted in ["source shop/public", "200 2/mine write"] {
        assert_eq!(counted.recv().await.expect("a line").0, wanted);
    }

    let limit = RateLimit { requests: Some(1), bytes: None };
    limits.set([(AccountId::new(1).expect("an account"), limit)].into());
    // The owner's first request follows an anonymous flood.
    for (request, wanted) in
        [(get("/shop/public"), "503 - read"), (get("/shop/public").sign(OWNER), "503 1 read")]
    {
        let mut answers = Vec::new();
        for _ in 0..20 {
            answers.push((server.send(&request).await, counted.recv().await.expect("a line").0));
        }
        answers[0].0.ok(200);
        let (refusal, line) = answers.iter().find(|it| it.0.status != 200).expect("a refusal");
        refusal.refused(503, "SlowDown");
        assert_eq!(line, wanted);
    }
}
