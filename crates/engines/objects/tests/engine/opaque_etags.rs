//! Large bodies under SSE-C, whose checksum takes the place of the MD5.

use blobs::digest::{ChecksumAlgorithm, ChecksumKind, ChecksumValue};
use md5::{Digest as _, Md5};
use objects::*;
use types::UploadId;

use crate::sealing::{copy_request, customer, finalize, named, record, write};
use crate::support::*;

const CRC: ChecksumAlgorithm = ChecksumAlgorithm::Crc32;

async fn world_of_format(format: u8) -> World {
    let world = World::new().await;
    finalize(&world).await;
    let key = kv::control::VERSION.key(&[]).expect("a key");
    write(&world, key, format!(r#"{{"v":1,"uses":{format}}}"#).into()).await;
    world
}

fn own_key() -> EncryptionRequest {
    EncryptionRequest::Customer(customer(1))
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
async fn only_a_large_body_with_a_customers_key_and_a_checksum_lacks_its_md5() {
    let world = &world_of_format(5).await;
    let large = &bytes(LARGE, 1);
    assert!(!gets_md5(world, large, own_key(), checksum_of(large)).await);

    let small = &bytes(SMALL, 1);
    assert!(gets_md5(world, small, own_key(), checksum_of(small)).await);
    assert!(gets_md5(world, large, own_key(), DeclaredDigests::default()).await);
    let both = DeclaredDigests { md5: Some(Md5::digest(large).into()), ..checksum_of(large) };
    assert!(gets_md5(world, large, own_key(), both).await);
    // Other sites get these, and may know them only by their ETags.
    for encryption in [EncryptionRequest::Managed, EncryptionRequest::Named(named("one"))] {
        assert!(gets_md5(world, large, encryption, checksum_of(large)).await);
    }
    assert!(gets_md5(&world_of_format(4).await, large, own_key(), checksum_of(large)).await);

    let refused = put(world, large, own_key(), checksum_of(small)).await;
    assert!(matches!(refused, Err(PutError::Digest(DigestMismatch::Checksum))));
    world.check().await;
}

/// The ETag of a copy of the object "k".
async fn etag_of_copy(world: &World, encryption: EncryptionRequest) -> String {
    let source = world.on::<tenancy::action::GetObject>("k").await;
    let target = world.on::<tenancy::action::PutObject>("copy").await;
    let request = copy_request(&own_key(), &encryption);
    world.engine.copy_object(source, target, request).await.expect("a copy").etag
}

#[tokio::test]
async fn a_copy_without_the_customers_key_gets_its_md5() {
    let world = &world_of_format(5).await;
    let large = &bytes(LARGE, 1);
    let written = put(world, large, own_key(), checksum_of(large)).await.expect("a put");
    let other_key = EncryptionRequest::Customer(customer(2));
    assert_eq!(etag_of_copy(world, other_key).await, written.etag);
    assert!(record(world, "copy").await.1.md5().is_none());
    assert_eq!(etag_of_copy(world, EncryptionRequest::Managed).await, md5_of(large));
    assert!(record(world, "copy").await.1.md5().is_some());
    world.check().await;
}

async fn part(world: &World, upload: UploadId, content: &[u8]) -> String {
    let request = PartRequest {
        upload,
        number: part_number(1),
        len: content.len() as u64,
        digests: DeclaredDigests::default(),
        body: body(content),
        customer_key: Some(customer(1)),
    };
    world.engine.put_part(world.on("k").await, request).await.expect("a part").etag
}

#[tokio::test]
async fn the_etag_of_a_replaced_part_is_refused_although_both_have_one_checksum() {
    let world = &world_of_format(5).await;
    let options = WriteOptions { encryption: own_key(), ..WriteOptions::default() };
    let checksum = Some((CRC, ChecksumKind::FullObject));
    let upload =
        world.begin_with("k", NewUpload { options, checksum, ..NewUpload::default() }).await;
    // All blocks that end with their own CRC have the same CRC.
    let [first, second] = [1, 2].map(|seed| {
        let mut block = bytes(LARGE, seed);
        let crc = ChecksumValue::of(CRC, &block);
        block.extend(crc.as_bytes().iter().rev());
        block
    });
    assert_eq!(ChecksumValue::of(CRC, &first), ChecksumValue::of(CRC, &second));
    let stale = part(world, upload, &first).await;
    let etag = part(world, upload, &second).await;
    assert_ne!(etag, md5_of(&second));
    let complete = async |etag: &str| {
        let parts = completed(&[(1, etag)]);
        let request =
            CompleteRequest { parts, customer_key: Some(customer(1)), ..Default::default() };
        world.engine.complete_upload(world.on("k").await, upload, request).await
    };
    assert!(matches!(complete(&stale).await, Err(CompleteError::InvalidPart { number: 1 })));
    complete(&etag).await.expect("an object");
    assert_eq!(etag_of_copy(world, EncryptionRequest::Managed).await, md5_of(&second));
    world.check().await;
}
