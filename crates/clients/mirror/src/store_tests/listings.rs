//! Listings, health, and the identity of a bucket.

use std::sync::atomic::{AtomicBool, Ordering};

use super::mock::{MockServer, MockVersion, md5, object, refusal, reply};
use super::{DELETE, PLAIN, VERIFY, mirror};
use crate::StoreKind::{Minio, S3, Undercroft};

fn versioned(versions: &[MockVersion]) -> MockServer {
    let server = MockServer::new(S3, versions);
    server.set(
        "versioning",
        "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>",
    );
    server
}

fn newer(key: &str, body: &str) -> MockVersion {
    MockVersion { id: md5(body), date: "2021-01-01T00:00:00Z".to_owned(), ..object(key, body) }
}

#[tokio::test]
async fn a_bucket_without_versioning_needs_no_listing_of_versions() {
    let source = MockServer::new(S3, &[object("logs/a", "1"), object("logs-old/a", "2")]);
    let target = MockServer::new(Undercroft, &[]);
    mirror(source.place(), target.place(), PLAIN).await.assert(0, "");
    assert_eq!(target.contents(), source.contents());
    assert_eq!(source.count(|it| it.has("versions") || it.has("versionId")), 0);
}

#[tokio::test]
async fn a_key_that_may_only_list_objects_copies_them_and_names_its_doubt() {
    let source = MockServer::new(S3, &[object("a", "1")]);
    source.habit(|it, _| {
        (it.has("versions") || it.has("versioning")).then(|| refusal(403, "AccessDenied"))
    });
    let target = MockServer::new(Undercroft, &[]);
    let outcome = mirror(source.place(), target.place(), PLAIN).await;
    assert!(
        outcome.code != 0 && outcome.text.contains("old versions may be missing"),
        "{}",
        outcome.text
    );
    assert_eq!(target.contents(), ["a=1"]);
}

#[tokio::test]
async fn the_second_listing_finds_a_key_that_the_first_skips() {
    let source =
        versioned(&[object("a", "1"), newer("b", "3"), object("b", "2"), object("c", "4")]);
    source.habit(|request, bucket| {
        let mut partial = bucket.clone();
        partial.versions.retain(|it| it.key != "b");
        (request.has("versions") && !request.has("prefix")).then(|| partial.answer(request))
    });
    let target = MockServer::new(Undercroft, &[]);
    mirror(source.place(), target.place(), PLAIN).await.assert(3, "skips keys");
    assert_eq!(target.contents(), ["a=1", "b=3", "b=2", "c=4"]);
}

#[tokio::test]
async fn null_versions_arrive_with_the_etag_that_the_source_serves() {
    let source = versioned(&[object("a", "old"), newer("b", "new"), object("b", "old")]);
    source.habit(|request, bucket| {
        request
            .has("versions")
            .then(|| reply(bucket.answer(request).body.replace(&md5("old"), "f-2")))
    });
    let target = MockServer::new(Undercroft, &[]);
    mirror(source.place(), target.place(), VERIFY).await.assert(0, "");
    assert_eq!(target.contents(), ["a=old", "b=new", "b=old"]);
}

#[tokio::test]
async fn an_old_marker_that_is_listed_first_hides_no_object() {
    let source = versioned(&[newer("k", "live")]);
    source.habit(|request, bucket| {
        let marker = "<DeleteMarker><Key>k</Key><VersionId>m</VersionId><IsLatest>false</IsLatest>\
                      <LastModified>2021-01-01T00:00:00Z</LastModified></DeleteMarker><Version>";
        request
            .has("versions")
            .then(|| reply(bucket.answer(request).body.replace("<Version>", marker)))
    });
    let target = MockServer::new(S3, &[]);
    mirror(source.place(), target.place(), PLAIN).await.assert(3, "no old versions");
    assert_eq!(target.contents(), ["k=live"]);
}

#[tokio::test]
async fn the_host_of_one_bucket_is_no_server_without_buckets() {
    let source = MockServer::new(S3, &[]);
    source.habit(|_, _| Some(reply("<ListBucketResult></ListBucketResult>")));
    let target = MockServer::new(S3, &[]);
    mirror(source.place_at(""), target.place(), PLAIN).await.assert(1, "https://HOST/BUCKET");
}

#[tokio::test]
async fn a_minio_without_quorum_is_copied_but_causes_no_removal() {
    let source = MockServer::new(Minio, &[object("a", "1")]);
    source.habit(|request, _| match request.path.as_str() {
        "/minio/health/live" => Some(reply("")),
        "/minio/health/cluster" => Some(refusal(503, "")),
        _ => None,
    });
    let target = MockServer::new(Undercroft, &[object("b", "2")]);
    mirror(source.place(), target.place(), DELETE).await.assert(1, "not healthy");
    assert_eq!(target.contents(), ["a=1", "b=2"]);
}

#[tokio::test]
async fn two_addresses_of_one_bucket_overlap() {
    let server = MockServer::new(S3, &[object("in/a", "1")]);
    mirror(server.place_at("bucket/in"), server.place(), DELETE).await.assert(1, "overlap");
    assert_eq!(server.contents(), ["in/a=1"]);
    assert_eq!(server.count(|it| it.method == "POST"), server.count(|it| it.has("uploadId")));
    mirror(server.place_at("bucket/in"), server.place_at("bucket/in2"), DELETE).await.assert(0, "");
}

#[tokio::test]
async fn a_bare_404_denies_only_the_settings_that_garage_denies_so() {
    for (name, code) in [("cors", 0), ("lifecycle", 0), ("policy", 3)] {
        let source = MockServer::new(S3, &[object("a", "1")]);
        source.habit(move |it, _| it.has(name).then(|| refusal(404, "")));
        mirror(source.place(), MockServer::new(S3, &[]).place(), PLAIN).await.assert(code, "");
    }
}

#[tokio::test]
async fn a_failure_of_the_first_request_turns_no_check_off() {
    for (status, words) in [(503, "not healthy"), (404, "still starting")] {
        let source = MockServer::new(Minio, &[object("a", "1")]);
        let is_first = AtomicBool::new(true);
        source.habit(move |request, _| match request.path.as_str() {
            _ if is_first.swap(false, Ordering::Relaxed) => Some(refusal(status, "")),
            "/minio/health/live" => Some(reply("")),
            "/minio/health/cluster" => Some(refusal(503, "")),
            _ => None,
        });
        let target = MockServer::new(Undercroft, &[object("a", "1"), object("b", "2")]);
        mirror(source.place(), target.place(), DELETE).await.assert(1, words);
        assert_eq!(target.contents(), ["a=1", "b=2"]);
    }
}

#[tokio::test]
async fn seaweeds_second_page_is_in_doubt_and_its_folder_markers_arrive() {
    let source = versioned(&[object("a", "1"), object("dir/", "")]);
    source.habit(|request, bucket| {
        let mut shown = bucket.clone();
        shown.versions.retain(|it| it.key == "a" || !request.has("versions"));
        let mut answer = shown.answer(request);
        if request.has("versions") && !request.has("key-marker") {
            let more = "true</IsTruncated><NextKeyMarker>a</NextKeyMarker>";
            answer.body = answer.body.replace("false</IsTruncated>", more);
        }
        answer.headers.insert("server".to_owned(), "SeaweedFS 4.18".to_owned());
        Some(answer)
    });
    let target = MockServer::new(Undercroft, &[]);
    mirror(source.place(), target.place(), PLAIN).await.assert(3, "skips keys");
    assert_eq!(target.contents(), source.contents());
}

#[tokio::test]
async fn an_empty_listing_of_minio_below_a_prefix_permits_no_overwrite() {
    // Behind a proxy, it passes for a plain S3.
    for kind in [Minio, S3] {
        let source = MockServer::new(S3, &[object("logs/a", "old")]);
        let target = MockServer::new(
            kind,
            &[MockVersion { id: "null".to_owned(), ..newer("logs/a", "new") }],
        );
        target.habit(|request, bucket| {
            let mut hiding = bucket.clone();
            hiding.versions.clear();
            request.has("prefix").then(|| hiding.answer(request))
        });
        let outcome =
            mirror(source.place_at("bucket/logs"), target.place_at("bucket/logs"), PLAIN).await;
        assert!(outcome.code != 0 && outcome.text.contains("does not list it"), "{}", outcome.text);
        assert_eq!(target.contents(), ["logs/a=new"]);
    }
}

#[tokio::test]
async fn a_header_that_the_target_drops_is_named_and_blamed_on_no_writer() {
    let source = MockServer::new(S3, &[object("a", "1").with("x-amz-meta-lost", "3")]);
    let target = MockServer::new(S3, &[]);
    target.habit(|request, bucket| {
        let reply = bucket.answer(request);
        bucket.versions.iter_mut().for_each(|it| drop(it.headers.remove("x-amz-meta-lost")));
        Some(reply)
    });
    let outcome = mirror(source.place(), target.place(), PLAIN).await;
    assert!(outcome.code != 0 && outcome.text.contains("`x-amz-meta-lost`"), "{}", outcome.text);
    assert!(!outcome.text.contains("still being written"), "{}", outcome.text);
}

#[tokio::test]
async fn a_header_that_minio_never_stores_causes_no_second_copy() {
    const HEADER: &str = "x-amz-meta-x-amz-unencrypted-content-length";
    for kind in [Minio, S3] {
        let source = MockServer::new(S3, &[object("a", "1").with(HEADER, "1")]);
        let target = MockServer::new(kind, &[]);
        target.habit(|request, bucket| {
            let reply = bucket.answer(request);
            bucket.versions.iter_mut().for_each(|it| drop(it.headers.remove(HEADER)));
            Some(reply)
        });
        for _ in 0..2 {
            mirror(source.place(), target.place(), PLAIN).await.assert(3, HEADER);
        }
        assert_eq!(target.count(|it| it.method == "PUT" && it.key == "a"), 1, "{kind:?}");
    }
}
