//! Reads of what a bucket or an object does not have, and versions in buckets that keep none.

use super::matrix::crc32;
use super::objects_e2e::with_bucket;
use super::support::*;

#[tokio::test(flavor = "multi_thread")]
async fn reads_of_settings_tell_the_truth() {
    let server = with_bucket().await;
    server.ask("PUT", "/bucket/k", b"x").await.ok(200);
    for (path, element, expected) in [
        ("?requestPayment=", "Payer", "BucketOwner"),
        ("?ownershipControls=", "ObjectOwnership", "BucketOwnerEnforced"),
        ("?publicAccessBlock=", "RestrictPublicBuckets", "true"),
        ("?metrics=", "IsTruncated", "false"),
        ("?acl=", "Permission", "FULL_CONTROL"),
        ("/k?acl=", "Permission", "FULL_CONTROL"),
        ("/k?tagging=", "TagSet", ""),
        ("?versioning=", "Status", ""),
        ("?logging=", "LoggingEnabled", ""),
    ] {
        let answer = server.ask("GET", &format!("/bucket{path}"), b"").await;
        assert_eq!(answer.ok(200).element(element), expected, "{path}");
    }
    for (path, status, code) in [
        ("?tagging=", 404, "NoSuchTagSet"),
        ("?policy=", 404, "NoSuchBucketPolicy"),
        ("?cors=", 404, "NoSuchCORSConfiguration"),
        ("?metrics=&id=a", 404, "NoSuchConfiguration"),
        ("/absent?tagging=", 404, "NoSuchKey"),
        ("/k?retention=", 400, "InvalidRequest"),
    ] {
        server.ask("GET", &format!("/bucket{path}"), b"").await.refused(status, code);
    }
    server.ask("GET", "/nowhere?tagging=", b"").await.refused(404, "NoSuchBucket");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_is_emptied_by_its_versions() {
    let server = with_bucket().await;
    for key in ["a", "b/1", "b/2", "c"] {
        server.ask("PUT", &format!("/bucket/{key}"), b"x").await.ok(200);
    }
    let page = server.ask("GET", "/bucket?versions=&delimiter=%2F&max-keys=2", b"").await;
    assert_eq!(
        (page.ok(200).element("NextKeyMarker"), page.element("NextVersionIdMarker")),
        ("b/", "")
    );
    let page = server.ask("GET", "/bucket?versions=&delimiter=%2F&key-marker=b%2F", b"").await;
    assert_eq!((page.ok(200).element("Key"), page.element("IsTruncated")), ("c", "false"));

    let (mut path, mut deleted) = ("/bucket?versions=&max-keys=3".to_owned(), Vec::new());
    loop {
        let page = server.ask("GET", &path, b"").await;
        let versions: Vec<&str> = page.ok(200).text().split("<Version>").skip(1).collect();
        let mut order = String::from("<Delete>");
        for version in &versions {
            let (name, rest) = version.split_once("</Key>").expect("a key");
            assert!(
                rest.starts_with("<VersionId>null</VersionId><IsLatest>true</IsLatest>"),
                "{rest}"
            );
            order.push_str(&format!("<Object>{name}</Key><VersionId>null</VersionId></Object>"));
            deleted.push(name.trim_start_matches("<Key>").to_owned());
        }
        order.push_str("</Delete>");
        let request = Request::new("POST", "/bucket?delete=")
            .header("x-amz-checksum-crc32", &crc32(order.as_bytes()))
            .body(order.as_bytes());
        let answer = server.send(&request.sign(OWNER)).await;
        assert!(!answer.ok(200).text().contains("<Error>"), "{}", answer.text());
        if page.element("IsTruncated") == "false" {
            break;
        }
        assert_eq!(page.element("NextVersionIdMarker"), "null");
        let next = page.element("NextKeyMarker").replace('/', "%2F");
        path = format!("/bucket?versions=&max-keys=3&key-marker={next}&version-id-marker=null");
    }
    assert_eq!(deleted, ["a", "b/1", "b/2", "c"]);
    server.ask("DELETE", "/bucket", b"").await.ok(204);
}
