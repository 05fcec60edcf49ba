//! Large bodies under SSE-KMS and SSE-C, whose checksum takes the place of the MD5.

use blobs::digest::{ChecksumAlgorithm, ChecksumKind, ChecksumValue};
use md5::{Digest as _, Md5};
use objects::*;
use types::UploadId;

use crate::sealing::{customer, finalize, named, record, write};
use crate::support::*;

const CRC: ChecksumAlgorithm = ChecksumAlgorithm::Crc32;

async fn world_of_format(format: u8) -> World {
    let world = World::new().await;
    finalize(&world).await;
    let key = kv::control::VERSION.key(&[]).expect("a key");
    write(&world, key, format!(r#"{{"v":1,"uses":{format}}}"#).into()).await;
    world
}

fn kms() -> EncryptionRequest {
    EncryptionRequest::Named(named("one"))
}

fn md5_of(content: &[u8]) -> String {
    types::hex::encode(&Md5::digest(content))
}

fn checksum_of(content: &[u8]) -> DeclaredDigests {
    let value = DeclaredValue::Given(ChecksumValue::of(CRC, content));
    DeclaredDigests { md5: None, checksum: Some(DeclaredChecksum { algorithm: CRC, value }) }
}

async fn put(
    world: &World,
    content: &[u8],
    encryption: EncryptionRequest,
    digests: DeclaredDigests,
) -> Result<WriteResult, PutError> {
    let options = WriteOptions { encryption, ..WriteOptions::default() };
    world.try_put("k", PutRequest { options, digests, ..request(content) }).await
}

/// Whether the ETag is the MD5. The record must say the same.
async fn gets_md5(
    world: &World,
    content: &[u8],
    encryption: EncryptionRequest,
    digests: DeclaredDigests,
) -> bool {
    let written = put(world, content, encryption, digests).await.expect("a put");
    let is_md5 = written.etag == md5_of(content);
    let (_, object) = record(world, "k").await;
    assert_eq!(object.md5().is_some(), is_md5);
    assert!(is_md5 || object.checksum.is_some());
    is_md5
}

#[tokio::test]
async fn only_a_large_body_with_a_chosen_key_and_a_checksum_lacks_its_md5() {
    let world = &world_of_format(5).await;
    let large = &bytes(LARGE, 1);
    assert!(!gets_md5(world, large, kms(), checksum_of(large)).await);
    assert!(world.get("k").await.as_ref() == Some(large));
    let own_key = EncryptionRequest::Customer(customer(1));
    assert!(!gets_md5(world, large, own_key, checksum_of(large)).await);

    let small = &bytes(SMALL, 1);
    assert!(gets_md5(world, small, kms(), checksum_of(small)).await);
    assert!(gets_md5(world, large, kms(), DeclaredDigests::default()).await);
    let both = DeclaredDigests { md5: Some(Md5::digest(large).into()), ..checksum_of(large) };
    assert!(gets_md5(world, large, kms(), both).await);
    assert!(gets_md5(world, large, EncryptionRequest::Managed, checksum_of(large)).await);
    assert!(gets_md5(&world_of_format(4).await, large, kms(), checksum_of(large)).await);

    let refused = put(world, large, kms(), checksum_of(small)).await;
    assert!(matches!(refused, Err(PutError::Digest(DigestMismatch::Checksum))));
    world.check().await;
}

#[tokio::test]
async fn a_default_key_counts_only_while_it_is_set() {
    let world = &world_of_format(5).await;
    let large = &bytes(LARGE, 1);
    let other = world.second_engine().await;
    for uses_kms in [true, false] {
        let key_id = uses_kms.then(|| "one".to_owned());
        let setting = BucketEncryption { uses_kms, key_id, ..BucketEncryption::default() };
        other.set_bucket_encryption(world.on_bucket("first").await, Some(setting)).await.unwrap();
        assert!(gets_md5(world, large, EncryptionRequest::BucketDefault, checksum_of(large)).await);
        let again = gets_md5(world, large, EncryptionRequest::BucketDefault, checksum_of(large));
        assert_eq!(again.await, !uses_kms);
    }
}

async fn part(world: &World, upload: UploadId, number: u16, content: &[u8]) -> String {
    world.part("k", upload, number, content).await.etag
}

#[tokio::test]
async fn a_repeated_part_keeps_its_etag_and_the_object_trusts_the_checksums_of_its_parts() {
    let world = &world_of_format(5).await;
    let options = WriteOptions { encryption: kms(), ..WriteOptions::default() };
    let checksum = Some((CRC, ChecksumKind::FullObject));
    let upload =
        world.begin_with("k", NewUpload { options, checksum, ..NewUpload::default() }).await;
    let first = bytes(PART, 1);
    let last = bytes(SMALL, 2);
    let etag = part(world, upload, 1, &first).await;
    assert_ne!(etag, md5_of(&first));
    assert_ne!(part(world, upload, 1, &bytes(PART, 3)).await, etag);
    assert_eq!(part(world, upload, 1, &first).await, etag);
    assert_eq!(part(world, upload, 2, &last).await, md5_of(&last));
    world.complete("k", upload, &[(1, &etag), (2, &md5_of(&last))]).await.expect("an object");

    assert!(world.get("k").await == Some([first.clone(), last].concat()));
    let (_, object) = record(world, "k").await;
    assert!(!object.has_md5_of_part(Some(&ChecksumValue::of(CRC, &first))));
    world.check().await;
}
