//! Every operation × every kind of caller. A denial reads no body, no record of the bucket's own, and writes nothing.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use types::UnixMillis;

use super::identities::{BOUNDED_USER, Signer, TenantIdentities, USER_WITH, USER_WITHOUT};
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
        Operation::PostObject => form(None),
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
        Operation::GetAccountPublicAccessBlock => request_for_account("GET"),
        Operation::PutAccountPublicAccessBlock => request_for_account("PUT"),
        Operation::DeleteAccountPublicAccessBlock => request_for_account("DELETE"),
        Operation::GetObjectThroughFunction => Request::new(
            "GET",
            "/theirs/k?lambdaArn=arn%3Aminio%3As3-object-lambda%3A%3Aa%3Awebhook",
        ),
        Operation::PutArchive => {
            Request::new("PUT", "/theirs/k").header("x-amz-meta-snowball-auto-extract", "true")
        }
        Operation::CreateSnapshot => {
            Request::new("PUT", "/theirs").header("x-tigris-snapshot", "true")
        }
        Operation::ListSnapshots => Request::new("GET", "/").header("x-tigris-snapshot", "theirs"),
        Operation::DeleteSnapshot => {
            Request::new("DELETE", "/theirs").header("x-tigris-snapshot-version", "1")
        }
        _ => request_for_setting(operation),
    }
}

fn request_for_resource(method: &'static str) -> Request {
    Request::new(method, "/v20180820/tags/arn%3Aaws%3As3%3A%3A%3Atheirs")
        .header("x-amz-account-id", "000000000001")
}

fn request_for_account(method: &'static str) -> Request {
    Request::new(method, "/v20180820/configuration/publicAccessBlock")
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
        Operation::ListenBucketNotification => read("?events="),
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
    let kind = if parameters.contains(&"select-type") { "&select-type=2" } else { "" };
    Request::new(method, &format!("/theirs{key}?{}={id}{kind}", parameters[0]))
}

pub(super) fn crc32(bytes: &[u8]) -> String {
    objects::ChecksumValue::of(objects::ChecksumAlgorithm::Crc32, bytes).to_base64()
}

/// An upload by form, which carries its signature in its fields.
fn form(signer: Option<&Signer>) -> Request {
    let request =
        Request::new("POST", "/theirs").header("content-type", "multipart/form-data; boundary=x");
    let mut fields = vec![("key", "k".to_owned())];
    if let Some(Signer { key, token }) = signer {
        fields.push(("x-amz-algorithm", "AWS4-HMAC-SHA256".to_owned()));
        fields.push(("x-amz-credential", format!("{}/{}", key.key, request.scope())));
        fields.push(("x-amz-date", request.date.clone()));
        fields.extend(token.clone().map(|token| ("x-amz-security-token", token)));
        let conditions = fields.iter().map(|(name, value)| format!(r#"{{"{name}":"{value}"}}"#));
        let conditions = conditions.collect::<Vec<_>>().join(",");
        let policy = BASE64_STANDARD.encode(format!(
            r#"{{"expiration":"2999-01-01T00:00:00Z","conditions":[{{"bucket":"theirs"}},{conditions}]}}"#
        ));
        fields.push(("x-amz-signature", request.sign_text(*key, &policy)));
        fields.push(("policy", policy));
    }
    fields.push(("file", "new".to_owned()));
    let part = |(name, value): &(&str, String)| {
        format!("--x\r\nContent-Disposition: form-data; name={name}\r\n\r\n{value}\r\n")
    };
    let body: String = fields.iter().map(part).chain(["--x--\r\n".to_owned()]).collect();
    request.body(body.as_bytes())
}

/// The actions that AWS asks for an operation, its own first.
fn actions_of(operation: Operation) -> Vec<String> {
    let name = operation.name();
    let actions = match name {
        "ListBuckets" => "ListAllMyBuckets",
        "HeadBucket" | "ListObjects" | "ListObjectsV2" => "ListBucket",
        "ListObjectVersions" => "ListBucketVersions",
        "ListMultipartUploads" => "ListBucketMultipartUploads",
        "ListParts" => "ListMultipartUploadParts",
        "HeadObject" | "GetBundle" | "SelectObjectContent" => "GetObject",
        "PutArchive" => "PutObject",
        "CreateSnapshot" => "CreateBucketSnapshot",
        "ListSnapshots" => "ListBucketSnapshots",
        "DeleteSnapshot" => "DeleteBucketSnapshot",
        // Either of two actions allows it.
        "GetObjectThroughFunction" => "GetObject*",
        "GetObjectAttributes" => "GetObjectAttributes GetObject",
        "DeleteObjects" => "DeleteObject",
        "CopyObject" | "UploadPartCopy" => "PutObject GetObject",
        "PostObject" | "CreateMultipartUpload" | "UploadPart" | "CompleteMultipartUpload" => {
            "PutObject"
        }
        "GetBucketNotificationConfiguration" => "GetBucketNotification",
        "PutBucketNotificationConfiguration" => "PutBucketNotification",
        "DeleteBucketLifecycle" => "PutLifecycleConfiguration",
        "DeleteBucketPolicy" | "DeleteBucketWebsite" | "DeleteBucket" => name,
        _ => return vec![format!("s3:{}", action_of_setting(name))],
    };
    actions.split(' ').map(|action| format!("s3:{action}")).collect()
}

fn action_of_setting(operation: &str) -> String {
    let verbs = [("DeleteObject", "DeleteObject"), ("Delete", "Put"), ("ListBucket", "GetBucket")];
    let verb = verbs.into_iter().find(|(verb, _)| operation.starts_with(verb));
    let name = verb.map_or_else(|| operation.to_owned(), |(a, b)| operation.replacen(a, b, 1));
    match (name.split_at(3), name.trim_end_matches('s')) {
        ((verb, "PublicAccessBlock" | "ObjectLockConfiguration"), _) => {
            name.replacen(verb, &format!("{verb}Bucket"), 1)
        }
        ((_, "BucketEncryption" | "BucketReplication"), _) => {
            name.replace("Bucket", "") + "Configuration"
        }
        (_, single) if single.ends_with("Configuration") => single.replace("Bucket", ""),
        _ => name,
    }
}

fn signed(operation: Operation, mut request: Request, signer: Option<&Signer>) -> Request {
    let Some(signer) = signer.filter(|_| operation != Operation::PostObject) else {
        return if operation == Operation::PostObject { form(signer) } else { request };
    };
    if let Some(token) = &signer.token {
        request = request.header("x-amz-security-token", token);
    }
    request.sign(signer.key)
}

/// Expects a refusal that has touched nothing. The body is held back: a server that wants it answers 100.
async fn assert_refused(
    server: &Server,
    operation: Operation,
    signer: Option<&Signer>,
    (who, status, code): (&str, u16, &str),
) {
    let mut request = request_for(operation);
    let is_copy = [Operation::CopyObject, Operation::UploadPartCopy].contains(&operation);
    if ["PUT", "POST"].contains(&request.method) && request.body.is_empty() && !is_copy {
        request = request.body(b"<never-sent/>");
    }
    // An address of its own keeps these failures from being slowed down as guesses.
    let client = format!("192.0.2.{}", operation as u8);
    let request = signed(operation, request, signer).header("x-forwarded-for", &client);
    let bytes = match operation {
        Operation::PostObject => request.to_bytes(),
        _ => request.clone().header("expect", "100-continue").head(Some(request.body.len())),
    };
    server.calls.take();
    let mut connection = server.connect().await;
    connection.write(&bytes).await;
    let (answer, name) = (connection.read(request.method).await, operation.name());
    assert_eq!(answer.status, status, "{name} by {who}: {answer:?}");
    if request.method != "HEAD" {
        answer.refused(status, code);
    }
    let (look_ups, mut others) = server.calls.take();
    // The gate reads the policies of a user or a role from a snapshot.
    others.retain(|call| call != "snapshot" || !who.contains("user"));
    assert!(others.is_empty(), "{name} by {who} reached {others:?}");
    assert!(code == "AccessDenied" || look_ups == 0, "{name} by {who} reached the gate");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_operation_for_every_identity() {
    let server = Server::start().await;
    let tenant = TenantIdentities::new(&server).await;
    let (role, expired) = (tenant.session(UnixMillis(1 << 50)), tenant.session(UnixMillis(1)));
    server.ask("PUT", "/theirs", b"").await.ok(200);
    for operation in Operation::ALL.iter().copied() {
        tenant.allow(&actions_of(operation)).await;
        let unknown = Identity2 { key: "NOSUCHKEY", ..OWNER };
        let wrong = Identity2 { secret: "a guess", ..OWNER };
        for (signer, refusal) in [
            (None, ("anonymous", 403, "AccessDenied")),
            (Some(unknown.into()), ("an unknown key", 403, "InvalidAccessKeyId")),
            (Some(wrong.into()), ("a wrong secret", 403, "SignatureDoesNotMatch")),
            (Some(USER_WITHOUT.into()), ("a user without the action", 403, "AccessDenied")),
            (Some(BOUNDED_USER.into()), ("a user with a boundary", 403, "AccessDenied")),
            (Some(expired.clone()), ("an expired session", 400, "ExpiredToken")),
        ] {
            assert_refused(&server, operation, signer.as_ref(), refusal).await;
        }
        match operation {
            Operation::ListBuckets => {
                let answer = server.send(&request_for(operation).sign(OTHER)).await;
                assert!(!answer.ok(200).text().contains("theirs"));
            }
            Operation::CreateBucket => {
                let answer = server.send(&request_for(operation).sign(OTHER)).await;
                answer.refused(409, "BucketAlreadyExists");
            }
            _ => {
                let refusal = ("another tenant", 403, "AccessDenied");
                assert_refused(&server, operation, Some(&OTHER.into()), refusal).await;
            }
        }
        for signer in [USER_WITH.into(), role.clone(), OWNER.into()] {
            server.ask("PUT", "/theirs/k", b"old").await.ok(200);
            let request = signed(operation, request_for(operation), Some(&signer));
            let answer = server.send(&request).await;
            // This server has no functions and no inventories.
            let is_absent = answer.status == 501
                && ["Function", "Inventory"].iter().any(|it| operation.name().contains(it));
            let is_served = is_absent || (answer.status != 403 && answer.status < 500);
            let is_served = is_served && !answer.text().contains("AccessDenied");
            assert!(is_served, "{} by {}: {answer:?}", operation.name(), signer.key.key);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_operation_serves_the_presigned_url_of_another_tenant_or_a_wrong_secret() {
    let server = Server::start().await;
    server.ask("PUT", "/theirs", b"").await.ok(200);
    let own = [Operation::ListBuckets, Operation::CreateBucket, Operation::PostObject];
    for operation in Operation::ALL.iter().copied().filter(|it| !own.contains(it)) {
        let client = format!("192.0.2.{}", operation as u8);
        let unknown = Identity2 { key: "NOSUCHKEY", ..OWNER };
        for identity in [OTHER, unknown, Identity2 { secret: "a guess", ..OWNER }] {
            let request = request_for(operation).presign(identity, 60);
            server.calls.take();
            let answer = server.send(&request.header("x-forwarded-for", &client)).await;
            assert_eq!(answer.status, 403, "{}: {answer:?}", operation.name());
            assert_eq!(server.calls.take().1, Vec::<String>::new(), "{}", operation.name());
        }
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
