//! The uploader's evidence and concessions.

use std::ops::Range;

use bytes::Bytes;
use futures::{StreamExt as _, stream};

use super::{StubServer, refusal, reply, with_header};
use crate::{
    BucketClient, S3Request, SourceBytes, UploadChecksum, UploadDescription, UploadError,
    UploadFeature, UploadLayout, UploadPart, UploadReceipt, UploadSource, UploadStep, Uploader,
};

const MIB: u64 = 1 << 20;
/// Of 1 MiB of zeros, from `openssl md5`.
const MIB_MD5: &str = "ttgbNgpWctgMJ0MPORU+LA==";
const COMPLETION: &str = "POST uploadId=u";
const ABORT: &str = "DELETE uploadId=u";

/// Zeros, with a tag, a class and a legal hold.
struct ZeroSource<'a> {
    client: &'a BucketClient,
    /// Replaces the last byte of each range.
    ending: &'a [Result<&'static str, ()>],
}

#[async_trait::async_trait]
impl UploadSource for ZeroSource<'_> {
    type Error = ();

    fn request(&self, step: UploadStep) -> S3Request {
        let request = self.client.object(step.method(), "k");
        request
            .header("x-amz-tagging", "a=b")
            .header("x-amz-storage-class", "COLD")
            .header("x-amz-object-lock-legal-hold", "ON")
    }

    async fn read(&self, range: Range<u64>) -> Result<SourceBytes<()>, ()> {
        let mut pieces = vec![Ok(Bytes::from(vec![0_u8; (range.end - range.start - 1) as usize]))];
        pieces.extend(self.ending.iter().map(|it| it.map(Bytes::from)));
        Ok(stream::iter(pieces).boxed())
    }
}

impl StubServer {
    async fn upload(&self, object: &UploadDescription) -> Result<UploadReceipt, UploadError<()>> {
        Uploader::new(1, None)
            .upload(object, &ZeroSource { client: &self.client, ending: &[Ok("\0")] })
            .await
    }

    fn lines(&self) -> Vec<String> {
        self.take().into_iter().map(|it| it.line).collect()
    }
}

fn whole(len: u64) -> UploadDescription {
    UploadDescription { len, optional: UploadFeature::ALL, ..UploadDescription::default() }
}

fn in_parts(lengths: &[u64], checksum: Option<&str>) -> UploadDescription {
    let parts = (1..).zip(lengths).map(|(number, len)| UploadPart {
        number,
        len: *len,
        md5: None,
        checksum: checksum.map(str::to_owned),
    });
    UploadDescription {
        layout: UploadLayout::Parts(parts.collect()),
        ..whole(lengths.iter().sum())
    }
}

fn checksum(algorithm: &str, value: &str) -> Option<UploadChecksum> {
    Some(UploadChecksum {
        algorithm: algorithm.to_owned(),
        value: value.to_owned(),
        is_full_object: !value.contains('-'),
    })
}

#[tokio::test]
async fn a_completion_needs_its_result() {
    for body in [
        "<?xml version=\"1.0\"?>\n".to_owned(),
        format!(
            "<?xml version=\"1.0\"?>{}<Error><Code>InternalError</Code></Error>",
            " ".repeat(300)
        ),
        "<CompleteMultipartUploadResult><ETag>e</ETag>".to_owned(),
        "<CompleteMultipartUploadResult/>".to_owned(),
    ] {
        let server =
            StubServer::start(move |it| (it.line == COMPLETION).then(|| reply(200, &body))).await;
        let error = server.upload(&in_parts(&[1], None)).await.unwrap_err();
        assert!(matches!(error, UploadError::Target(error) if error.is_passing()));
        assert_eq!(server.lines().last().unwrap(), ABORT);
    }
}

#[tokio::test]
async fn a_put_needs_an_etag() {
    for status in [200, 412] {
        let server = StubServer::start(move |_| Some(reply(status, ""))).await;
        assert!(server.upload(&whole(1)).await.is_err());
    }
}

#[tokio::test]
async fn parts_with_a_wrong_digest_are_never_completed() {
    let server = StubServer::start(|_| None).await;
    let object = UploadDescription { md5: Some([7; 16]), ..in_parts(&[1], None) };
    assert!(matches!(server.upload(&object).await, Err(UploadError::WrongDigest)));
    assert_eq!(server.lines(), ["POST uploads=", "PUT partNumber=1&uploadId=u", ABORT]);
}

#[tokio::test]
async fn a_source_that_ends_badly_completes_no_body() {
    let server = StubServer::start(|_| None).await;
    for len in [2, MIB] {
        for ending in [vec![], vec![Ok("ab")], vec![Ok("a"), Ok("b")], vec![Ok("a"), Err(())]] {
            let source = ZeroSource { client: &server.client, ending: &ending };
            let error = Uploader::new(1, None).upload(&whole(len), &source).await.unwrap_err();
            assert!(
                matches!(error, UploadError::WrongLength | UploadError::Source(())),
                "{error:?}"
            );
        }
    }
    assert!(server.take().is_empty());
}

#[tokio::test]
async fn a_missing_feature_is_dropped_named_and_remembered() {
    for (header, feature) in [
        ("x-amz-tagging", UploadFeature::Tags),
        ("x-amz-storage-class", UploadFeature::StorageClass),
        ("x-amz-checksum-crc32", UploadFeature::Checksum),
    ] {
        let server = StubServer::start(move |it| {
            it.headers.contains_key(header).then(|| refusal(501, "NotImplemented"))
        })
        .await;
        let object = UploadDescription { checksum: checksum("crc32", "c"), ..whole(1) };
        assert_eq!(server.upload(&object).await.unwrap().dropped, [feature]);
        server.take();
        assert_eq!(server.upload(&object).await.unwrap().dropped, [feature]);
        assert_eq!(server.take().len(), 1);
        assert!(server.upload(&UploadDescription { optional: &[], ..object }).await.is_err());
    }
}

#[tokio::test]
async fn a_target_may_lack_several_features() {
    let server = StubServer::start(|it| {
        let is_plain =
            it.header("x-amz-tagging").is_empty() && it.header("x-amz-storage-class").is_empty();
        (!is_plain).then(|| refusal(501, "NotImplemented"))
    })
    .await;
    assert_eq!(
        server.upload(&whole(1)).await.unwrap().dropped,
        [UploadFeature::Tags, UploadFeature::StorageClass]
    );
}

#[tokio::test]
async fn locks_and_denied_tags_are_not_dropped() {
    for (header, status) in [("x-amz-object-lock-legal-hold", 501), ("x-amz-tagging", 403)] {
        let server =
            StubServer::start(move |it| it.headers.contains_key(header).then(|| reply(status, "")))
                .await;
        for _ in 0..2 {
            assert!(server.upload(&whole(1)).await.is_err());
            assert_eq!(server.take()[0].header("x-amz-tagging"), "a=b");
        }
    }
}

#[tokio::test]
async fn a_wrong_checksum_is_dropped_only_if_an_md5_vouches_for_the_bytes() {
    let server = StubServer::start(|it| {
        it.headers.contains_key("x-amz-checksum-crc32").then(|| refusal(400, "BadDigest"))
    })
    .await;
    let bare = UploadDescription { checksum: checksum("crc32", "c"), ..whole(1) };
    let vouched = UploadDescription {
        md5: types::hex::decode_array("93b885adfe0da089cdf634904fd59f71"),
        ..bare.clone()
    };
    assert_eq!(server.upload(&vouched).await.unwrap().dropped, [UploadFeature::Checksum]);
    assert!(matches!(server.upload(&bare).await, Err(UploadError::WrongDigest)));
}

#[tokio::test]
async fn the_checksum_of_an_object_is_not_sent_as_that_of_a_part() {
    let server = StubServer::start(|_| None).await;
    for (of_part, sent) in [("object", ""), ("part", "part")] {
        let object = UploadDescription {
            checksum: checksum("crc32", "object-1"),
            ..in_parts(&[1], Some(of_part))
        };
        let receipt = server.upload(&object).await.unwrap();
        assert_eq!(server.take()[1].header("x-amz-checksum-crc32"), sent);
        assert_eq!(receipt.dropped.contains(&UploadFeature::Checksum), sent.is_empty());
    }
}

#[tokio::test]
async fn a_checksum_that_the_parts_lack_reaches_the_target() {
    let server = StubServer::start(|_| None).await;
    for (algorithm, line) in [("crc32", COMPLETION), ("sha256", "PUT ")] {
        let object =
            UploadDescription { checksum: checksum(algorithm, "c"), ..in_parts(&[1], None) };
        server.upload(&object).await.unwrap();
        let last = server.take().pop().unwrap();
        assert_eq!(last.line, line);
        assert_eq!(last.header(&format!("x-amz-checksum-{algorithm}")), "c");
    }
}

#[tokio::test]
async fn uneven_parts_are_cut_again() {
    let server =
        StubServer::start(|it| (it.line == COMPLETION).then(|| refusal(400, "InvalidPart"))).await;
    let receipt = server.upload(&in_parts(&[5 * MIB, 6 * MIB], None)).await.unwrap();
    assert_eq!(receipt.dropped, [UploadFeature::Layout]);
    assert_eq!(server.take().pop().unwrap().body.len() as u64, 11 * MIB);
}

#[tokio::test]
async fn a_part_gets_a_digest_if_the_target_demands_one_or_answers_another() {
    for answer in [refusal(400, "InvalidRequest"), with_header(200, "etag", "other")] {
        let server = StubServer::start(move |it| {
            (it.line.starts_with("PUT") && it.header("content-md5").is_empty())
                .then(|| answer.clone())
        })
        .await;
        assert!(server.upload(&in_parts(&[MIB], None)).await.unwrap().dropped.is_empty());
        assert!(server.take().iter().any(|it| it.header("content-md5") == MIB_MD5));
    }
}

#[tokio::test]
async fn a_stream_is_sent_again_to_the_right_region() {
    let server = StubServer::start(|it| {
        (!it.header("authorization").contains("/west/"))
            .then(|| with_header(400, "x-amz-bucket-region", "west"))
    })
    .await;
    let receipt = server.upload(&whole(MIB)).await.unwrap();
    assert_eq!(receipt.sent_etag, "b6d81b360a5672d80c27430f39153e2c");
    assert_eq!(receipt.etag, receipt.sent_etag);
}
