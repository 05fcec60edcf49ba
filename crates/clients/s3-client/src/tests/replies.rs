//! Regions, signatures, roots and listings.

use std::collections::BTreeMap;

use http::Method;

use super::{StubServer, refusal, reply, with_header};
use crate::sign::SpaceFolding;
use crate::{S3Error, VersionQuery, parse_document};

#[tokio::test]
async fn any_refusal_teaches_the_region() {
    for status in [301, 400] {
        let server = StubServer::start(move |it| {
            let is_right = it.header("authorization").contains("/eu-west-1/");
            (!is_right).then(|| with_header(status, "x-amz-bucket-region", "eu-west-1"))
        })
        .await;
        for requests in [2, 1] {
            server.client.object(Method::HEAD, "k").send().await.unwrap();
            let seen = server.take();
            assert_eq!(seen.len(), requests);
            assert_eq!(seen[0].header("x-amz-security-token"), "token");
        }
    }
}

#[tokio::test]
async fn a_bucket_is_created_in_the_learned_region() {
    let server = StubServer::start(|it| {
        let is_right = String::from_utf8_lossy(&it.body).contains("<LocationConstraint>west<");
        (!is_right).then(|| reply(400, "<Error><Region>west</Region></Error>"))
    })
    .await;
    server.client.create_bucket(|request| request).await.unwrap();
}

#[tokio::test]
async fn a_redirect_that_cannot_be_followed_names_the_region() {
    let server = StubServer::start(|_| Some(with_header(301, "x-amz-bucket-region", "west"))).await;
    let error = server.client.bucket(Method::HEAD).send().await.unwrap_err();
    assert!(error.to_string().contains("region west"), "{error}");
}

#[tokio::test]
async fn only_a_unicode_space_earns_a_refused_signature_another_attempt() {
    let server = StubServer::start(|_| Some(refusal(403, "SignatureDoesNotMatch"))).await;
    for (value, requests) in [("a b", 1), ("a\u{202f}b", 4)] {
        assert_eq!(server.client.route().folding, SpaceFolding::Unicode);
        let request = server.client.object(Method::PUT, "k").header("x-amz-meta-a", value);
        assert_eq!(request.send().await.unwrap_err().status(), Some(403));
        assert_eq!(server.take().len(), requests);
    }
}

#[tokio::test]
async fn another_document_is_not_an_empty_one() {
    let objects = "<ListBucketResult><IsTruncated>false</IsTruncated><Contents><Key>k</Key></Contents></ListBucketResult>";
    let client = StubServer::start(move |_| Some(reply(200, objects))).await.client;
    assert!(matches!(client.list_buckets().await, Err(S3Error::Malformed)));
    assert!(matches!(client.object(Method::GET, "k").tags().await, Err(S3Error::Malformed)));
    assert!(client.list_versions(&VersionQuery::default()).await.unwrap_err().is_unsupported());
    for body in ["", "<B/>", "<A>", "<A><b>1</b>"] {
        assert!(
            parse_document::<BTreeMap<String, String>>(body.as_bytes(), "A").is_err(),
            "{body}"
        );
    }
}

#[tokio::test]
async fn an_incomplete_page_is_not_the_last_one() {
    for body in [
        "<ListPartsResult><IsTruncated>false</IsTruncated></ListPartsResult>",
        "<ListVersionsResult><IsTruncated>false</IsTruncated>",
        "<ListVersionsResult><IsTruncated>true</IsTruncated></ListVersionsResult>",
        "<ListVersionsResult></ListVersionsResult>",
    ] {
        let client = StubServer::start(move |_| Some(reply(200, body))).await.client;
        assert!(client.list_versions(&VersionQuery::default()).await.is_err(), "{body}");
    }
}

#[tokio::test]
async fn markers_that_are_listed_first_take_their_places() {
    let body = "<ListVersionsResult><IsTruncated>false</IsTruncated>\
        <DeleteMarker><Key>b</Key><VersionId>b2</VersionId><LastModified>2026-01-02T00:00:00Z</LastModified></DeleteMarker>\
        <Version><Key>a</Key><VersionId>a1</VersionId><IsLatest>true</IsLatest></Version>\
        <Version><Key>b</Key><VersionId>b4</VersionId><IsLatest>true</IsLatest></Version>\
        <Version><Key>b</Key><VersionId>b3</VersionId><LastModified>2026-01-02T00:00:00.5Z</LastModified></Version>\
        </ListVersionsResult>";
    let client = StubServer::start(move |_| Some(reply(200, body))).await.client;
    let page = client.list_versions(&VersionQuery::default()).await.unwrap();
    assert_eq!(
        Vec::from_iter(page.versions.into_iter().map(|it| it.version_id)),
        ["a1", "b4", "b3", "b2"]
    );
}

#[tokio::test]
async fn google_pages_by_generation() {
    let body = "<ListBucketResult><IsTruncated>true</IsTruncated><NextMarker>a</NextMarker>\
        <NextGenerationMarker>7</NextGenerationMarker></ListBucketResult>";
    let server = StubServer::start(move |_| Some(reply(200, body))).await;
    let after = server.client.list_versions(&VersionQuery::default()).await.unwrap().next;
    server.client.list_versions(&VersionQuery { after, ..VersionQuery::default() }).await.unwrap();
    assert_eq!(
        server.take()[1].line,
        "GET encoding-type=url&generation-marker=7&marker=a&versions="
    );
}
