//! Digests, and the details of a copy.

use std::sync::atomic::{AtomicU32, Ordering};

use super::mock::{MockServer, MockVersion, md5, object, refusal, reply};
use super::{DELETE, PLAIN, VERIFY, folder, mirror};
use crate::StoreKind::{Minio, S3, Undercroft};

const ENCRYPTION: &str = "x-amz-server-side-encryption";

fn under_kms(body: &str) -> MockVersion {
    object("k", body).with("etag", &md5("opaque")).with(ENCRYPTION, "aws:kms")
}

#[tokio::test]
async fn bytes_that_do_not_fit_their_digest_are_neither_copied_nor_approved() {
    let wrong_etag = object("k", "rotten").with("etag", &md5("intact"));
    let wrong_checksum = under_kms("rotten").with("x-amz-checksum-crc32", "AAAAAA==");
    for rotten in [[wrong_etag], [wrong_checksum]] {
        let source = MockServer::new(Minio, &rotten);
        let target = MockServer::new(Undercroft, &[]);
        mirror(source.place(), target.place(), PLAIN).await.assert(1, "do not fit");
        assert!(target.contents().is_empty());
        let twin = MockServer::new(Undercroft, &rotten);
        mirror(source.place(), twin.place(), VERIFY).await.assert(1, "do not fit");
    }
}

#[tokio::test]
async fn a_file_gets_no_bytes_that_do_not_fit_their_etag() {
    for etag in [md5("intact"), md5("intact") + "-1"] {
        let source = MockServer::new(S3, &[object("k", "rotten").with("etag", &etag)]);
        let dir = tempfile::tempdir().unwrap();
        mirror(source.place(), folder(&dir), PLAIN).await.assert(1, "do not fit");
        assert_eq!(std::fs::read_dir(&dir).unwrap().count(), 0);
    }
}

#[tokio::test]
async fn a_former_kms_object_keeps_its_etag_and_moves_on_without_a_finding() {
    let first = MockServer::new(Minio, &[under_kms("secret")]);
    let second = MockServer::new(Undercroft, &[]);
    let third = MockServer::new(Undercroft, &[]);
    mirror(first.place(), second.place(), VERIFY).await.assert(3, "KMS key");
    mirror(second.place(), third.place(), VERIFY).await.assert(0, "");
    assert_eq!(third.contents(), ["k=secret"]);
    assert_eq!(third.header("etag"), first.header("etag"));
}

#[tokio::test]
async fn without_a_digest_two_reads_must_agree() {
    let source = MockServer::new(S3, &[under_kms("0000")]);
    let requests = AtomicU32::new(0);
    source.habit(move |_, bucket| {
        bucket.versions[0].body = format!("{:04}", requests.fetch_add(1, Ordering::Relaxed));
        None
    });
    let target = MockServer::new(Undercroft, &[]);
    mirror(source.place(), target.place(), PLAIN).await.assert(1, "two reads");
    assert!(target.contents().is_empty());
}

#[tokio::test]
async fn where_an_etag_is_no_digest_the_bytes_decide() {
    let source = MockServer::new(S3, &[object("k", "right")]);
    for (body, copies) in [("right", 0), ("wrong", 1)] {
        let later = MockVersion { date: "2022-01-01T00:00:00Z".to_owned(), ..under_kms(body) };
        let target = MockServer::new(S3, &[later]);
        mirror(source.place(), target.place(), DELETE).await.assert(0, "");
        assert_eq!(target.contents(), ["k=right"]);
        assert_eq!(target.count(|it| it.method == "PUT" && it.key == "k"), copies);
    }
}

#[tokio::test]
async fn an_expired_token_is_a_failure_and_not_a_customer_key() {
    // An empty object begins with a HEAD, whose refusal has no body.
    let source = MockServer::new(S3, &[object("k", "")]);
    source.habit(|request, _| (request.key == "k").then(|| refusal(400, "ExpiredToken")));
    mirror(source.place(), MockServer::new(S3, &[]).place(), PLAIN).await.assert(1, "ExpiredToken");
}

#[tokio::test]
async fn a_write_demands_only_a_chosen_encryption_and_overrides_no_default() {
    for (kind, has_default, is_demanded) in
        [(Undercroft, false, false), (Minio, false, true), (Minio, true, false)]
    {
        let source = MockServer::new(kind, &[object("in/k", "1").with(ENCRYPTION, "AES256")]);
        let target = MockServer::new(S3, &[]);
        if has_default {
            target.set(
                "encryption",
                "<Configuration><SSEAlgorithm>aws:kms</SSEAlgorithm></Configuration>",
            );
        }
        mirror(source.place_at("bucket/in"), target.place(), PLAIN).await.assert(0, "");
        assert_eq!(target.header(ENCRYPTION).is_some(), is_demanded);
    }
}

#[tokio::test]
async fn hidden_locks_and_tags_are_named_without_a_request_for_each_object() {
    let objects = Vec::from_iter((0..12).map(|it| object(&it.to_string(), "1")));
    for hidden in ["retention", "legal-hold", "tagging"] {
        let source = MockServer::new(S3, &objects);
        source.set("object-lock", "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>");
        source.habit(move |it, _| {
            (it.has(hidden) && !it.key.is_empty()).then(|| refusal(403, "AccessDenied"))
        });
        let target = MockServer::new(S3, &[]);
        mirror(source.place(), target.place(), PLAIN).await.assert(3, "AccessDenied");
        assert_eq!(target.contents(), source.contents());
        assert!(source.count(|it| it.has(hidden)) < objects.len());
    }
}

#[tokio::test]
async fn tags_that_cannot_be_stored_are_named_and_the_bytes_are_copied() {
    for (tag, words) in [("aws:made", "reserved"), ("own", "keeps none")] {
        let source = MockServer::new(S3, &[object("k", "1").with("x-amz-tagging-count", "1")]);
        let tags = format!(
            "<Tagging><TagSet><Tag><Key>{tag}</Key><Value>v</Value></Tag></TagSet></Tagging>"
        );
        source.habit(move |it, _| (it.has("tagging") && it.key == "k").then(|| reply(&tags)));
        let target = MockServer::new(S3, &[]);
        target.habit(|it, _| {
            it.headers.contains_key("x-amz-tagging").then(|| refusal(501, "NotImplemented"))
        });
        mirror(source.place(), target.place(), PLAIN).await.assert(3, words);
        assert_eq!(target.contents(), ["k=1"]);
    }
}

#[tokio::test]
async fn an_expired_retention_and_a_refused_checksum_are_named() {
    let version = object("k", "1")
        .with("x-amz-object-lock-mode", "COMPLIANCE")
        .with("x-amz-object-lock-retain-until-date", "2020-02-01T00:00:00Z")
        .with("x-amz-checksum-crc32", "AAAAAA==");
    let target = MockServer::new(S3, &[]);
    target.habit(|it, _| {
        it.headers.contains_key("x-amz-checksum-crc32").then(|| refusal(400, "BadDigest"))
    });
    let outcome = mirror(MockServer::new(S3, &[version]).place(), target.place(), PLAIN).await;
    outcome.assert(0, "retention has expired");
    outcome.assert(0, "checksum was dropped");
    assert_eq!(target.header("x-amz-object-lock-mode"), None);
}

#[tokio::test]
async fn an_object_that_the_source_would_unpack_arrives_as_stored() {
    let source = MockServer::new(S3, &[object("k", "packed")]);
    source.habit(|it, _| {
        let unpacks =
            it.method == "GET" && it.key == "k" && !it.headers.contains_key("accept-encoding");
        unpacks.then(|| reply("the unpacked text"))
    });
    let target = MockServer::new(S3, &[]);
    mirror(source.place(), target.place(), VERIFY).await.assert(0, "");
    assert_eq!(target.contents(), ["k=packed"]);
}

#[tokio::test]
async fn metadata_is_written_as_stored_and_a_small_object_costs_two_requests() {
    let source =
        MockServer::new(Undercroft, &[object("k", "1").with("x-amz-meta-n", "=?UTF-8?B?6Kqe?=")]);
    let target = MockServer::new(Undercroft, &[]);
    for server in [&source, &target] {
        server.habit(|request, bucket| {
            let listed = "<UserMetadata><X-Amz-Meta-N>語</X-Amz-Meta-N></UserMetadata><Size>";
            request
                .has("metadata")
                .then(|| reply(bucket.answer(request).body.replace("<Size>", listed)))
        });
    }
    mirror(source.place(), target.place(), PLAIN).await.assert(0, "");
    assert_eq!(target.header("x-amz-meta-n").as_deref(), Some("語"));
    assert_eq!([source, target].map(|server| server.count(|it| it.key == "k")), [1, 1]);
}

#[tokio::test]
async fn a_key_that_the_target_takes_for_another_is_not_written() {
    let source = MockServer::new(S3, &[object("a//b", "1"), object("a/b", "2")]);
    let target = MockServer::new(S3, &[]);
    target.habit(|request, bucket| {
        let mut folded = request.clone();
        folded.key = folded.key.replace("//", "/");
        let mut answer = bucket.answer(&folded);
        answer.headers.insert("server".to_owned(), "SeaweedFS 4.18".to_owned());
        Some(answer)
    });
    mirror(source.place(), target.place(), PLAIN).await.assert(3, "slashes");
    assert_eq!(target.contents(), ["a/b=2"]);
}

#[tokio::test]
async fn a_header_that_listings_omit_is_copied_or_named() {
    const REDIRECT: &str = "x-amz-website-redirect-location";
    let older = MockVersion { date: "2019-01-01T00:00:00Z".to_owned(), ..object("k", "1") };
    let source = MockServer::new(S3, &[object("k", "1").with(REDIRECT, "/new")]);
    let target = MockServer::new(S3, &[older.with(REDIRECT, "/old")]);
    mirror(source.place(), target.place(), PLAIN).await.assert(0, "");
    assert_eq!(target.header(REDIRECT).as_deref(), Some("/new"));
    // The mock drops this one.
    let source = MockServer::new(S3, &[object("j", "1").with("expires", "0")]);
    let target = MockServer::new(Minio, &[]);
    mirror(source.place(), target.place(), PLAIN).await.assert(3, "not kept its header `expires`");
    mirror(source.place(), target.place(), VERIFY).await.assert(3, "`expires` differs");
}

#[tokio::test]
async fn only_delete_aborts_the_open_uploads_of_a_key() {
    let source = MockServer::new(S3, &[object("k", "1").with("etag", &(md5("parts") + "-1"))]);
    let open = "<ListMultipartUploadsResult><Upload><Key>k</Key><UploadId>theirs</UploadId></Upload></ListMultipartUploadsResult>";
    for options in [PLAIN, DELETE] {
        let target = MockServer::new(S3, &[]);
        target.habit(move |it, _| match it.method.as_str() {
            "GET" if it.has("uploads") => Some(reply(open)),
            "POST" | "DELETE" => Some(refusal(403, "AccessDenied")),
            _ => None,
        });
        mirror(source.place(), target.place(), options.clone()).await.assert(1, "AccessDenied");
        assert_eq!(target.count(|it| it.has("uploadId")) > 0, options.deletes);
    }
}
