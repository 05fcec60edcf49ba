//! Every operation × {nobody, a key that is not known, a wrong secret, another account, the owner}: a denial never
//! reaches the store behind the directory of buckets.

use super::support::*;
use crate::changes::{CHANGES, TargetKind};
use crate::ops::Operation;

const UPLOAD: &str = "uploadId=00000000000000000000000000000001";

/// A request for each operation, on a bucket and an object of the owner.
fn request_for(operation: Operation) -> Request {
    let complete =
        b"<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>a</ETag></Part>\
                     </CompleteMultipartUpload>";
    let delete = b"<Delete><Object><Key>k</Key></Object></Delete>";
    match operation {
        Operation::ListBuckets => Request::new("GET", "/"),
        Operation::CreateBucket => Request::new("PUT", "/theirs"),
        Operation::HeadBucket => Request::new("HEAD", "/theirs"),
        Operation::GetBucketLocation => Request::new("GET", "/theirs?location="),
        Operation::DeleteBucket => Request::new("DELETE", "/theirs"),
        Operation::ListObjects => Request::new("GET", "/theirs"),
        Operation::ListObjectsV2 => Request::new("GET", "/theirs?list-type=2"),
        Operation::PutObject => Request::new("PUT", "/theirs/k").body(b"new"),
        Operation::GetObject => Request::new("GET", "/theirs/k"),
        Operation::HeadObject => Request::new("HEAD", "/theirs/k"),
        Operation::CopyObject => {
            Request::new("PUT", "/theirs/copy").header("x-amz-copy-source", "/theirs/k")
        }
        Operation::DeleteObject => Request::new("DELETE", "/theirs/k"),
        Operation::DeleteObjects => Request::new("POST", "/theirs?delete=")
            .header("x-amz-checksum-crc32", &crc32(delete))
            .body(delete),
        Operation::CreateMultipartUpload => Request::new("POST", "/theirs/k?uploads="),
        Operation::UploadPart => {
            Request::new("PUT", &format!("/theirs/k?partNumber=1&{UPLOAD}")).body(b"part")
        }
        Operation::UploadPartCopy => {
            Request::new("PUT", &format!("/theirs/k?partNumber=1&{UPLOAD}"))
                .header("x-amz-copy-source", "/theirs/k")
        }
        Operation::CompleteMultipartUpload => {
            Request::new("POST", &format!("/theirs/k?{UPLOAD}")).body(complete)
        }
        Operation::AbortMultipartUpload => Request::new("DELETE", &format!("/theirs/k?{UPLOAD}")),
        Operation::ListParts => Request::new("GET", &format!("/theirs/k?{UPLOAD}")),
        Operation::ListMultipartUploads => Request::new("GET", "/theirs?uploads="),
        Operation::ListTagsForResource => request_for_resource("GET"),
        Operation::TagResource => request_for_resource("POST"),
        Operation::UntagResource => request_for_resource("DELETE"),
        _ => request_for_setting(operation),
    }
}

fn request_for_resource(method: &'static str) -> Request {
    Request::new(method, "/v20180820/tags/arn%3Aaws%3As3%3A%3A%3Atheirs")
        .header("x-amz-account-id", "000000000001")
}

/// The same for reads by a sub-resource.
fn request_for_setting(operation: Operation) -> Request {
    let read = |path: &str| Request::new("GET", &format!("/theirs{path}"));
    match operation {
        Operation::GetBucketAbac => read("?abac="),
        Operation::GetBucketAccelerateConfiguration => read("?accelerate="),
        Operation::GetBucketAcl => read("?acl="),
        Operation::GetBucketAnalyticsConfiguration => read("?analytics=&id=a"),
        Operation::GetBucketCors => read("?cors="),
        Operation::GetBucketEncryption => read("?encryption="),
        Operation::GetBucketIntelligentTieringConfiguration => read("?intelligent-tiering=&id=a"),
        Operation::GetBucketInventoryConfiguration => read("?inventory=&id=a"),
        Operation::GetBucketLifecycleConfiguration => read("?lifecycle="),
        Operation::GetBucketLogging => read("?logging="),
        Operation::GetBucketMetricsConfiguration => read("?metrics=&id=a"),
        Operation::GetBucketNotificationConfiguration => read("?notification="),
        Operation::GetBucketOwnershipControls => read("?ownershipControls="),
        Operation::GetBucketPolicy => read("?policy="),
        Operation::GetBucketPolicyStatus => read("?policyStatus="),
        Operation::GetBucketReplication => read("?replication="),
        Operation::GetBucketRequestPayment => read("?requestPayment="),
        Operation::GetBucketTagging => read("?tagging="),
        Operation::GetBucketVersioning => read("?versioning="),
        Operation::GetBucketWebsite => read("?website="),
        Operation::GetObjectLockConfiguration => read("?object-lock="),
        Operation::GetPublicAccessBlock => read("?publicAccessBlock="),
        Operation::ListBucketAnalyticsConfigurations => read("?analytics="),
        Operation::ListBucketIntelligentTieringConfigurations => read("?intelligent-tiering="),
        Operation::ListBucketInventoryConfigurations => read("?inventory="),
        Operation::ListBucketMetricsConfigurations => read("?metrics="),
        Operation::ListObjectVersions => read("?versions="),
        Operation::GetObjectAcl => read("/k?acl="),
        Operation::GetObjectLegalHold => read("/k?legal-hold="),
        Operation::GetObjectRetention => read("/k?retention="),
        Operation::GetObjectTagging => read("/k?tagging="),
        Operation::GetObjectAttributes => {
            read("/k?attributes=").header("x-amz-object-attributes", "ETag")
        }
        _ => request_for_change(operation),
    }
}

/// The same for changes of a sub-resource. The body is empty: the gate must refuse before an operation reads it.
fn request_for_change(operation: Operation) -> Request {
    let route = CHANGES.iter().find(|route| route.0 == operation);
    let (_, method, kind, parameters) =
        route.unwrap_or_else(|| panic!("{} has no request", operation.name()));
    let key = if *kind == TargetKind::Object { "/k" } else { "" };
    let id = if parameters.contains(&"id") { "&id=a" } else { "" };
    Request::new(method, &format!("/theirs{key}?{}={id}", parameters[0]))
}

pub(super) fn crc32(bytes: &[u8]) -> String {
    objects::ChecksumValue::of(objects::ChecksumAlgorithm::Crc32, bytes).to_base64()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_operation_for_everybody() {
    let server = Server::start().await;
    server.ask("PUT", "/theirs", b"").await.ok(200);
    server.ask("PUT", "/theirs/k", b"old").await.ok(200);
    server.calls.take();
    for operation in Operation::ALL.iter().copied() {
        let request = request_for(operation);
        let name = operation.name();
        let unknown = Identity2 { key: "NOSUCHKEY", secret: OWNER.secret };
        let wrong = Identity2 { key: OWNER.key, secret: "a guess" };
        let presigned = |identity| request.clone().presign(identity, 60);
        for (who, request, code) in [
            ("nobody", request.clone(), "AccessDenied"),
            ("unknown", request.clone().sign(unknown), "InvalidAccessKeyId"),
            ("wrong", request.clone().sign(wrong), "SignatureDoesNotMatch"),
            ("presigned unknown", presigned(unknown), "InvalidAccessKeyId"),
            ("presigned wrong", presigned(wrong), "SignatureDoesNotMatch"),
        ] {
            let answer = server.send(&request).await;
            assert_eq!(answer.status, 403, "{name} by {who}: {answer:?}");
            if request.method != "HEAD" {
                answer.refused(403, code);
            }
            let reached = server.calls.take();
            assert_eq!(reached, (0, vec![]), "{name} by {who} reached the store");
        }
        for request in [request.clone().sign(OTHER), presigned(OTHER)] {
            let answer = server.send(&request).await;
            let (_, others) = server.calls.take();
            match operation {
                Operation::ListBuckets => {
                    assert!(!answer.ok(200).text().contains("theirs"));
                }
                Operation::CreateBucket => {
                    answer.refused(409, "BucketAlreadyExists");
                }
                _ => {
                    assert_eq!(answer.status, 403, "{name} by another account: {answer:?}");
                    assert!(others.is_empty(), "{name} by another account reached {others:?}");
                }
            }
        }
    }
    let unchanged = server.ask("GET", "/theirs/k", b"").await;
    assert_eq!(unchanged.ok(200).body, b"old");
    for operation in Operation::ALL.iter().copied() {
        let answer = server.send(&request_for(operation).sign(OWNER)).await;
        assert_ne!(answer.status, 403, "{} by the owner: {answer:?}", operation.name());
        assert_ne!(answer.status / 100, 5, "{} by the owner: {answer:?}", operation.name());
    }
}

/// A presigned PUT must not become a copy, whatever is added to it.
#[tokio::test(flavor = "multi_thread")]
async fn a_presigned_put_stays_a_put() {
    let server = Server::start().await;
    server.ask("PUT", "/theirs", b"").await.ok(200);
    server.ask("PUT", "/theirs/secret", b"secret").await.ok(200);
    let presigned = Request::new("PUT", "/theirs/open").presign(OWNER, 60);
    let attack = presigned.clone().header("x-amz-copy-source", "/theirs/secret");
    let answer = server.send(&attack).await;
    answer.refused(403, "AccessDenied");
    assert_eq!(answer.element("HeadersNotSigned"), "x-amz-copy-source");
    server.ask("GET", "/theirs/open", b"").await.refused(404, "NoSuchKey");
    server.send(&presigned.body(b"public")).await.ok(200);
    assert_eq!(server.ask("GET", "/theirs/open", b"").await.ok(200).body, b"public");
}

/// Nothing of a signed request may be changed.
#[tokio::test(flavor = "multi_thread")]
async fn a_changed_request_is_refused() {
    let server = Server::start().await;
    server.ask("PUT", "/theirs", b"").await.ok(200);
    let signed =
        Request::new("PUT", "/theirs/k").header("x-amz-meta-a", "1").body(b"body").sign(OWNER);
    let mut changes: Vec<(&str, Request)> = Vec::new();
    let mut change = |what, f: &dyn Fn(&mut Request)| {
        let mut request = signed.clone();
        f(&mut request);
        changes.push((what, request));
    };
    change("method", &|r| r.method = "POST");
    change("path", &|r| r.path = "/theirs/l".to_owned());
    change("query", &|r| r.query.push(("x-y".to_owned(), String::new())));
    change("header", &|r| {
        r.headers
            .iter_mut()
            .filter(|(n, _)| n == "x-amz-meta-a")
            .for_each(|(_, v)| *v = "2".to_owned());
    });
    change("host", &|r| {
        r.headers.iter_mut().filter(|(n, _)| n == "host").for_each(|(_, v)| *v = "h".to_owned());
    });
    for (what, request) in changes {
        let answer = server.send(&request).await;
        assert!([403, 405].contains(&answer.status), "{what}: {answer:?}");
    }
    let mut body = signed.clone();
    body.body = b"BODY".to_vec();
    server.send(&body).await.refused(400, "XAmzContentSHA256Mismatch");
    server.ask("GET", "/theirs/k", b"").await.refused(404, "NoSuchKey");
    server.send(&signed).await.ok(200);
}
