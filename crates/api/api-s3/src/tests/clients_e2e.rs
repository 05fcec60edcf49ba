//! Requests as real clients make them, where a request of one kind could be taken for another one.

use front::signature::version_2::Signed;
use http::{HeaderMap, HeaderValue};

use super::support::*;

async fn with_bucket() -> Server {
    let server = Server::start().await;
    server.ask("PUT", "/photos", b"").await.ok(200);
    server.ask("PUT", "/photos/k", b"body").await.ok(200);
    server
}

/// Signs a URL with Version 2, as boto3 does unless told otherwise.
fn presign_2(request: Request, identity: Identity2, expires: u64) -> Request {
    use base64::Engine as _;
    let mut headers = HeaderMap::new();
    for (name, value) in request.headers.iter().filter(|(name, _)| name != "host") {
        let name = http::HeaderName::from_bytes(name.as_bytes()).expect("a name");
        headers.append(name, HeaderValue::from_str(value).expect("a value"));
    }
    let decoded: Vec<(String, String)> = request
        .query
        .iter()
        .map(|(name, value)| {
            (name.clone(), types::percent::decode(value).expect("an encoded value"))
        })
        .collect();
    let query: Vec<(&str, &str)> =
        decoded.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
    let expires = expires.to_string();
    let text = Signed {
        method: request.method,
        host_bucket: None,
        path: &request.path,
        query: &query,
        headers: &headers,
        expires: &expires,
    };
    let key = aws_lc_rs::hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY;
    let key = aws_lc_rs::hmac::Key::new(key, identity.secret.as_bytes());
    let signature = aws_lc_rs::hmac::sign(&key, text.text().expect("a text").as_bytes());
    let signature = base64::engine::general_purpose::STANDARD.encode(signature);
    let mut request = request;
    for (name, value) in [
        ("AWSAccessKeyId", identity.key),
        ("Signature", &crate::query::encode_url(&signature).replace('/', "%2F")),
        ("Expires", &expires),
    ] {
        request.query.push((name.to_owned(), value.to_owned()));
    }
    request
}

const LATE: u64 = 99_999_999_999;

#[tokio::test(flavor = "multi_thread")]
async fn urls_of_version_2_are_for_what_they_were_signed_for() {
    let server = with_bucket().await;
    let get = presign_2(Request::new("GET", "/photos/k?response-content-type=a%2Fb"), OWNER, LATE);
    let answer = server.send(&get).await;
    assert_eq!((answer.ok(200).text(), answer.header("content-type")), ("body", "a/b"));
    type Change = (&'static str, fn(&mut Request));
    let changes: [Change; 7] = [
        ("key", |r| r.path = "/photos/l".to_owned()),
        ("bucket", |r| r.headers[0].1 = "photos.localhost".to_owned()),
        ("override", |r| r.query[0].1 = "text%2Fhtml".to_owned()),
        ("no override", |r| drop(r.query.remove(0))),
        ("version", |r| r.query.push(("versionId".to_owned(), "null".to_owned()))),
        ("header", |r| r.headers.push(("x-amz-meta-a".to_owned(), "1".to_owned()))),
        ("longer", |r| r.query[3].1 = "99999999998".to_owned()),
    ];
    for (what, change) in changes {
        let mut request = get.clone();
        change(&mut request);
        server.send(&request).await.refused(403, "SignatureDoesNotMatch");
        assert_eq!(server.ask("GET", "/photos/k", b"").await.ok(200).text(), "body", "{what}");
    }
    let mut delete = presign_2(Request::new("GET", "/photos/k"), OWNER, LATE);
    delete.method = "DELETE";
    server.send(&delete).await.refused(403, "SignatureDoesNotMatch");
    let put = presign_2(Request::new("PUT", "/photos/new"), OWNER, LATE);
    let copy = put.clone().header("x-amz-copy-source", "/photos/k");
    server.send(&copy).await.refused(403, "SignatureDoesNotMatch");
    server.send(&put.body(b"new")).await.ok(200);
    assert_eq!(server.ask("GET", "/photos/new", b"").await.ok(200).text(), "new");
    let past = presign_2(Request::new("GET", "/photos/k"), OWNER, 1_700_000_000);
    server.send(&past).await.refused(403, "AccessDenied");
    let other = presign_2(Request::new("GET", "/photos/k"), OTHER, LATE);
    server.send(&other).await.refused(403, "AccessDenied");
    let wrong = Identity2 { secret: "a guess", ..OWNER };
    let wrong = presign_2(Request::new("GET", "/photos/k"), wrong, LATE);
    server.send(&wrong).await.refused(403, "SignatureDoesNotMatch");
}

/// A client that has buckets in host names, and a server that does not know the domain.
#[tokio::test(flavor = "multi_thread")]
async fn a_request_for_another_host_changes_nothing() {
    let server = with_bucket().await;
    server.ask("PUT", "/reports", b"").await.ok(200);
    server.ask("PUT", "/photos/reports", b"an object").await.ok(200);
    let at = |host: &str, method, path: &str| {
        Request::new(method, path).header("host", host).sign(OWNER)
    };
    let question = |answer: &Answer, what: &str| {
        assert!((400..500).contains(&answer.status), "{what}: {answer:?}");
        assert!(answer.text().contains("Is this host missing in --domain?"), "{what}: {answer:?}");
    };
    for (method, path) in [
        ("DELETE", "/reports"),
        ("PUT", "/january"),
        ("PUT", "/reports/january"),
        ("DELETE", "/reports/january"),
        ("GET", "/"),
        ("GET", "/?prefix=a"),
        ("GET", "/reports"),
    ] {
        let answer = server.send(&at("photos.store.example:9000", method, path)).await;
        question(&answer, &format!("{method} {path}"));
    }
    server.ask("HEAD", "/reports", b"").await.ok(200);
    assert_eq!(server.ask("HEAD", "/january", b"").await.status, 404);

    // In path style, behind a proxy whose host begins like no bucket, or like one: reads go on as long as they can mean
    // one thing only.
    for host in ["s3.store.example", "storage.store.example", "undercroft", "photos"] {
        server.send(&at(host, "PUT", "/reports/k")).await.ok(200);
        server.send(&at(host, "DELETE", "/reports/k")).await.ok(204);
        server.send(&at(host, "GET", "/")).await.ok(200);
    }
    let host = "photos.store.example";
    assert_eq!(server.send(&at(host, "GET", "/photos/k")).await.ok(200).text(), "body");
    server.send(&at(host, "GET", "/reports?list-type=2")).await.ok(200);
    server.send(&at(host, "GET", "/?x-id=ListBuckets")).await.ok(200);
    // What others own cannot stand in the way.
    let theirs = Request::new("GET", "/").header("host", host).sign(OTHER);
    server.send(&theirs).await.ok(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_not_known_is_not_left_out() {
    let server = with_bucket().await;
    server.ask("PUT", "/empty", b"").await.ok(200);
    for (method, path) in [
        ("DELETE", "/empty?some-future-config="),
        ("PUT", "/photos/k?some-future-thing="),
        ("DELETE", "/photos/k?some-future-thing=1"),
        ("GET", "/photos?default-storage-class="),
    ] {
        server.ask(method, path, b"").await.refused(501, "NotImplemented");
    }
    let headers = [
        ("PUT", "/photos/k", "x-minio-force-delete"),
        ("POST", "/photos/k?uploads=", "x-amz-meta-snowball-auto-extract"),
    ];
    for (method, path, header) in headers {
        let request = Request::new(method, path).header(header, "true").sign(OWNER);
        server.send(&request).await.refused(501, "NotImplemented");
    }
    let force = Request::new("DELETE", "/photos").header("x-minio-force-delete", "false");
    server.send(&force.sign(OWNER)).await.refused(409, "BucketNotEmpty");
    let lost = Request::new("PUT", "/photos/k?x-amz-copy-source=photos%2Fj").sign(OWNER);
    server.send(&lost).await.refused(400, "InvalidArgument");
    assert_eq!(server.ask("GET", "/photos/k", b"").await.ok(200).text(), "body");
    server.ask("DELETE", "/empty?x-note=1", b"").await.ok(204);
}

#[tokio::test(flavor = "multi_thread")]
async fn framing_is_never_stored() {
    let server = with_bucket().await;
    let body = b"5\r\nhello\r\n0\r\nx-amz-checksum-crc32:NhCmhg==\r\n\r\n";
    let put = |path: &str| {
        let put = Request::new("PUT", path).header("content-encoding", "aws-chunked").body(body);
        put.header("x-amz-content-sha256", "UNSIGNED-PAYLOAD")
    };
    let framed = put("/photos/java").header("x-amz-decoded-content-length", "5");
    server.send(&framed.sign(OWNER)).await.ok(200);
    let stored = server.ask("GET", "/photos/java", b"").await;
    assert_eq!((stored.ok(200).text(), stored.header("content-encoding")), ("hello", ""));
    let answer = server.send(&put("/photos/no-length").sign(OWNER)).await;
    assert_eq!(answer.refused(400, "InvalidArgument").element("ArgumentName"), "Content-Encoding");
    server.ask("GET", "/photos/no-length", b"").await.refused(404, "NoSuchKey");
    let copied = put("/photos/copied").body(b"no framing");
    server.send(&copied.sign(OWNER)).await.ok(200);
    assert_eq!(server.ask("GET", "/photos/copied", b"").await.ok(200).text(), "no framing");
}

/// A refused HEAD has no document that could name the region.
#[tokio::test(flavor = "multi_thread")]
async fn the_region_is_told_where_clients_look_for_it() {
    let server = with_bucket().await;
    let mut head = Request::new("HEAD", "/photos/k").sign(OWNER);
    let (_, authorization) = head.headers.last_mut().expect("the authorization");
    *authorization = authorization.replace(REGION, "eu-west-1");
    let answer = server.send(&head).await;
    assert_eq!((answer.status, answer.header("x-amz-bucket-region")), (400, REGION));
    let theirs = server.send(&Request::new("HEAD", "/photos").sign(OTHER)).await;
    assert_eq!((theirs.status, theirs.header("x-amz-bucket-region")), (403, REGION));
    let unsigned = server.send(&Request::new("HEAD", "/photos")).await;
    assert_eq!((unsigned.status, unsigned.header("x-amz-bucket-region")), (403, REGION));
}

#[tokio::test(flavor = "multi_thread")]
async fn health_checks_of_minio_and_a_bucket_of_that_name() {
    let server = with_bucket().await;
    for path in ["live", "ready?probe=1", "cluster", "cluster/read", "cluster?maintenance=false"] {
        for method in ["GET", "HEAD"] {
            let check = Request::new(method, &format!("/minio/health/{path}"));
            server.send(&check).await.ok(200);
        }
    }
    let maintenance = Request::new("GET", "/minio/health/cluster?maintenance=true");
    server.send(&maintenance).await.ok(412);
    let put = Request::new("PUT", "/minio/health/live").body(b"x");
    server.send(&put).await.refused(404, "NoSuchBucket");
    server.send(&Request::new("GET", "/minio/health")).await.refused(404, "NoSuchBucket");
    server.ask("PUT", "/minio", b"").await.ok(200);
    server.ask("PUT", "/minio/health/live", b"an object").await.ok(200);
    assert_eq!(server.ask("GET", "/minio/health/live", b"").await.ok(200).text(), "an object");
    let presigned = Request::new("GET", "/minio/health/live").presign(OWNER, 60);
    assert_eq!(server.send(&presigned).await.ok(200).text(), "an object");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_host_never_reads_another_bucket() {
    let server = with_bucket().await;
    server.ask("PUT", "/reports", b"").await.ok(200);
    for path in ["/reports/a", "/photos/photos/k"] {
        server.ask("PUT", path, b"x").await.ok(200);
    }
    let at = |method, path: &str| {
        Request::new(method, path).header("host", "photos.unknown").sign(OWNER)
    };
    for path in [
        "/reports",
        "/reports/a",
        "/reports?acl",
        "/reports?tagging",
        "/reports?attributes",
        "/photos/k",
        "/?list-type=2",
    ] {
        let answer = server.send(&at("GET", path)).await;
        assert!(answer.refused(400, "InvalidRequest").text().contains("--domain"), "{path}");
    }
    for path in ["/reports", "/reports/a"] {
        assert_eq!(server.send(&at("HEAD", path)).await.status, 400, "{path}");
    }
    for path in ["/reports?prefix=a", "/reports?location", "/reports?acl&x-id=GetBucketAcl"] {
        server.send(&at("GET", path)).await.ok(200);
    }
}

/// AWS's SDK 2 for JavaScript puts three headers into the query, and signs two of them as headers too.
#[tokio::test(flavor = "multi_thread")]
async fn urls_of_version_4_carry_content_headers() {
    let server = with_bucket().await;
    let url = "/photos/js?Cache-Control=no-cache&Content-MD5=XUFAKrxLKna5cZ2REBfFkg%3D%3D&Content-Type=a%2Fb";
    let repeated = Request::new("PUT", url)
        .header("cache-control", "no-cache")
        .header("content-md5", "XUFAKrxLKna5cZ2REBfFkg==")
        .body(b"hello")
        .presign(OWNER, 3600);
    let mut bare = repeated.clone();
    bare.headers.retain(|(name, _)| name == "host");
    for put in [&repeated, &bare, &bare.clone().header("content-type", "text/html")] {
        server.send(put).await.ok(200);
        let stored = server.ask("HEAD", "/photos/js", b"").await;
        assert_eq!(stored.ok(200).header("content-type"), "a/b");
        assert_eq!(stored.header("cache-control"), "no-cache");
    }
    server.send(&bare.body(b"other")).await.refused(400, "BadDigest");
    let changed = repeated.header("cache-control", "public");
    server.send(&changed).await.refused(403, "SignatureDoesNotMatch");
    server.ask("PUT", url, b"hello").await.refused(501, "NotImplemented");
}

#[tokio::test(flavor = "multi_thread")]
async fn urls_of_version_2_store_no_unsigned_parameters() {
    let server = with_bucket().await;
    let put = Request::new("PUT", "/photos/js?Cache-Control=public").body(b"x");
    server.send(&presign_2(put, OWNER, LATE)).await.ok(200);
    assert_eq!(server.ask("HEAD", "/photos/js", b"").await.ok(200).header("cache-control"), "");
}

#[tokio::test(flavor = "multi_thread")]
async fn version_2_may_sign_a_slash_after_a_bucket_but_not_after_a_key() {
    let server = with_bucket().await;
    for (signed, sent, status) in [
        ("/photos", "/photos", 200),
        ("/photos/", "/photos", 200),
        ("/photos//", "/photos/", 403),
        ("/photos/k/", "/photos/k", 403),
    ] {
        let mut head = presign_2(Request::new("HEAD", signed), OWNER, LATE);
        head.path = sent.to_owned();
        assert_eq!(server.send(&head).await.status, status, "{signed}");
    }
}

/// AWS's SDK for Go signs the joined list and sends one header per attribute.
#[tokio::test(flavor = "multi_thread")]
async fn attributes_may_come_in_several_headers() {
    let server = with_bucket().await;
    let name = "x-amz-object-attributes";
    let get = Request::new("GET", "/photos/k?attributes").header(name, "StorageClass,ObjectSize");
    let mut get = get.sign(OWNER).header(name, "StorageClass");
    get.headers.push((name.to_owned(), "ObjectSize".to_owned()));
    let answer = server.send(&get).await;
    assert_eq!(answer.ok(200).element("StorageClass"), "STANDARD");
    assert_eq!(answer.element("ObjectSize"), "4");
    get.headers.push((name.to_owned(), "ETag".to_owned()));
    server.send(&get).await.refused(403, "SignatureDoesNotMatch");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plus_in_a_copy_source_is_a_space() {
    let server = with_bucket().await;
    server.ask("PUT", "/photos/a%20b", b"space").await.ok(200);
    server.ask("PUT", "/photos/a%2Bb", b"plus").await.ok(200);
    for (source, body) in [("photos/a+b", "space"), ("photos/a%2Bb", "plus")] {
        let copy = Request::new("PUT", "/photos/copy").header("x-amz-copy-source", source);
        server.send(&copy.sign(OWNER)).await.ok(200);
        assert_eq!(server.ask("GET", "/photos/copy", b"").await.ok(200).text(), body);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_does_not_inherit_the_website_redirect() {
    let server = with_bucket().await;
    let name = "x-amz-website-redirect-location";
    let put = Request::new("PUT", "/photos/k").header(name, "/old").header("content-type", "a/b");
    server.send(&put.sign(OWNER)).await.ok(200);
    assert_eq!(server.ask("HEAD", "/photos/k", b"").await.ok(200).header(name), "/old");
    let copy = Request::new("PUT", "/photos/copy").header("x-amz-copy-source", "photos/k");
    for (copy, redirect) in [(copy.clone(), ""), (copy.header(name, "/new"), "/new")] {
        server.send(&copy.sign(OWNER)).await.ok(200);
        let stored = server.ask("HEAD", "/photos/copy", b"").await;
        assert_eq!((stored.ok(200).header(name), stored.header("content-type")), (redirect, "a/b"));
    }
}

async fn begin_upload(server: &Server) -> String {
    server.ask("POST", "/photos/k?uploads", b"").await.ok(200).element("UploadId").to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn uploads_of_one_key_are_listed_oldest_first() {
    let server = with_bucket().await;
    let mut begun = Vec::new();
    for _ in 0..10 {
        begun.push(begin_upload(&server).await);
    }
    let page = server.ask("GET", "/photos?uploads", b"").await;
    let entries = page.ok(200).text().split("<UploadId>").skip(1);
    let listed: Vec<&str> = entries.filter_map(|entry| entry.split('<').next()).collect();
    assert_eq!(listed, begun);
}

/// AWS's SDK 3 for JavaScript puts the CRC-32 of an empty body into the URL.
#[tokio::test(flavor = "multi_thread")]
async fn a_presigned_part_ignores_the_checksum_in_its_url() {
    let server = with_bucket().await;
    let upload = format!("/photos/k?uploadId={}", begin_upload(&server).await);
    let checksum = "x-amz-checksum-crc32=AAAAAA%3D%3D&x-amz-sdk-checksum-algorithm=CRC32";
    let put = Request::new("PUT", &format!("{upload}&partNumber=1&{checksum}&x-id=UploadPart"));
    let part = server.send(&put.body(b"part").presign(OWNER, 3600)).await;
    let etag = part.ok(200).header("etag");
    let parts = format!("<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>");
    let document = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
    server.ask("POST", &upload, document.as_bytes()).await.ok(200);
    assert_eq!(server.ask("GET", "/photos/k", b"").await.ok(200).text(), "part");
}
