//! What goes into the engine and what comes out of it.

use std::ops::Range;

use blobs::digest::{ChecksumAlgorithm, ChecksumKind, ChecksumValue};
pub use blobs::{BodyStream, OutputStream};
use erasure::Geometry;
use lifecycle::ExpiryDate;
use object_records::lock::ObjectLock;
use object_records::replica::ReplicaSource;
use object_records::restore::Restore;
use object_records::seal::EncryptionInfo;
use object_records::version::VersionName;
pub use object_records::{ObjectHeaders, ObjectOwner, StoredChecksum, Tags};
use tenancy::policy::acl::Acl;
use types::{
    AccountId, BucketId, BucketName, PartNumber, Revision, StorageClass, UnixMillis, UploadId,
};

use crate::sealing::{CustomerKey, EncryptionRequest};
use crate::settings::feeds::ReplicationStatus;

/// The tags, lock, encryption and ACL that a write asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteOptions {
    /// `None`: a copy keeps the tags of its source, any other write has none.
    pub tags: Option<Tags>,
    /// Without a retention the bucket's default holds.
    pub lock: ObjectLock,
    /// The encryption.
    pub encryption: EncryptionRequest,
    /// The owner and the grants; `None` is private to the bucket's owner, also for a copy.
    pub acl: Option<Acl>,
    /// Makes the object a replica. The face has verified `s3:ReplicateObject`. A copy ignores it.
    pub replica: Option<Box<ReplicaSource>>,
    /// Lets a body without a declared digest get a lock.
    pub waives_digest: bool,
    /// Lets a put exceed the quotas. It is for the server's own files, which still count as usage.
    pub waives_quota: bool,
}

/// `If-Match` and `If-None-Match` of a write, against the current object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteConditions {
    /// The current object must have one of these ETags; an absent object is `NoSuchKey`.
    pub if_match: Option<EtagCondition>,
    /// The current object must have none of these ETags (`Any`: there must be none).
    pub if_none_match: Option<EtagCondition>,
}

/// The four conditions of a read (RFC 9110 §13, with AWS's precedence).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadConditions {
    /// Fails with "precondition failed".
    pub if_match: Option<EtagCondition>,
    /// Fails with "not modified".
    pub if_none_match: Option<EtagCondition>,
    /// Whole seconds; fails with "not modified".
    pub if_modified_since: Option<UnixMillis>,
    /// Whole seconds; fails with "precondition failed".
    pub if_unmodified_since: Option<UnixMillis>,
}

/// ETags to compare with, without quotes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EtagCondition {
    /// `*`: any object at all.
    Any,
    /// One of these.
    OneOf(Vec<String>),
}

/// Digests that the client declared: each is verified before anything is committed.
#[derive(Default)]
pub struct DeclaredDigests {
    /// `Content-MD5`.
    pub md5: Option<[u8; 16]>,
    /// The hex SHA-256 of the payload is checked by the face's signature layer, not here.
    /// A checksum to compute, verify if a value is given, and store.
    pub checksum: Option<DeclaredChecksum>,
}

/// A checksum that the client asked for.
pub struct DeclaredChecksum {
    /// Which.
    pub algorithm: ChecksumAlgorithm,
    /// Where its value comes from.
    pub value: DeclaredValue,
}

/// Where a declared checksum's value comes from.
pub enum DeclaredValue {
    /// Nowhere: compute and store.
    None,
    /// A header.
    Given(ChecksumValue),
    /// A trailer: called once after the last byte of the body; `None` when the trailer was missing or not a
    /// value of the algorithm, which is refused as a mismatch.
    Trailer(Box<dyn FnOnce() -> Option<ChecksumValue> + Send>),
}

/// PutObject.
pub struct PutRequest {
    /// Exact length of the body in bytes.
    pub len: u64,
    /// To store with it.
    pub headers: ObjectHeaders,
    /// Its storage class; `None`: that of the bucket.
    pub class: Option<StorageClass>,
    /// To verify.
    pub digests: DeclaredDigests,
    /// To hold at the commit.
    pub conditions: WriteConditions,
    /// The body.
    pub body: BodyStream,
    /// Its tags, lock and encryption.
    pub options: WriteOptions,
}

impl PutRequest {
    /// For a file that a service has made. It gets a checksum, which a bucket with a default retention requires.
    pub fn of_bytes(bytes: bytes::Bytes, media_type: &str) -> Self {
        let checksum =
            DeclaredChecksum { algorithm: ChecksumAlgorithm::Crc32, value: DeclaredValue::None };
        Self {
            len: bytes.len() as u64,
            headers: ObjectHeaders {
                content_type: Some(media_type.to_owned()),
                ..Default::default()
            },
            class: None,
            digests: DeclaredDigests { md5: None, checksum: Some(checksum) },
            conditions: WriteConditions::default(),
            body: Box::pin(futures::stream::iter((!bytes.is_empty()).then_some(Ok(bytes)))),
            options: WriteOptions::default(),
        }
    }
}

/// What a write made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteResult {
    /// ETag without quotes.
    pub etag: String,
    /// The checksum stored, if any.
    pub checksum: Option<StoredChecksum>,
    /// When.
    pub last_modified: UnixMillis,
    /// Length of the object or part in bytes.
    pub len: u64,
    /// Its version; `None` in a bucket that never had versioning.
    pub version: Option<VersionName>,
    /// Its encryption.
    pub encryption: Option<EncryptionInfo>,
    /// Its expiry by a lifecycle rule.
    pub expiry: Option<ExpiryDate>,
    /// The lock that it has now.
    pub lock: ObjectLock,
    /// The version that a copy has read.
    pub source_version: Option<VersionName>,
}

/// What a reader wants of an object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Selection {
    /// All of it.
    #[default]
    Whole,
    /// `bytes=a-b`: both inclusive.
    FirstLast(u64, u64),
    /// `bytes=a-`.
    From(u64),
    /// `bytes=-n`.
    Suffix(u64),
    /// `?partNumber=n`.
    Part(PartNumber),
}

/// GetObject and HeadObject.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GetRequest {
    /// Which bytes.
    pub selection: Selection,
    /// Under which conditions.
    pub conditions: ReadConditions,
    /// The key of an object that was written with one.
    pub customer_key: Option<CustomerKey>,
}

/// An object's facts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectInfo {
    /// Length of the whole object in bytes.
    pub len: u64,
    /// ETag without quotes.
    pub etag: String,
    /// When it was written.
    pub last_modified: UnixMillis,
    /// Its storage class.
    pub class: StorageClass,
    /// Its headers.
    pub headers: ObjectHeaders,
    /// Its checksum, if one was stored. For a selection of one part: that part's, with the kind of the object's.
    pub checksum: Option<StoredChecksum>,
    /// Number of parts, for objects made by a multipart upload.
    pub parts: Option<u32>,
    /// The bytes selected, within `0..len`.
    pub range: Range<u64>,
    /// Whether the selection was less than whole (the face answers 206).
    pub partial: bool,
    /// Its version; `None` in a bucket that never had versioning.
    pub version: Option<VersionName>,
    /// Its encryption.
    pub encryption: Option<EncryptionInfo>,
    /// Its expiry by a lifecycle rule.
    pub expiry: Option<ExpiryDate>,
    /// Its tags.
    pub tags: Tags,
    /// Its stored owner and grants; `None` is private to the bucket's owner.
    pub acl: Option<Acl>,
    /// Its retention and legal hold.
    pub lock: ObjectLock,
    /// Its state, if it is a replica or a rule sends it.
    pub replication: Option<ReplicationStatus>,
    /// Its restore, if it is archived.
    pub restore: Option<Restore>,
    /// The revision of its record, for [`crate::DeleteConditions::revision`].
    pub revision: Revision,
}

/// Which parts of an object to list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartsAfter {
    /// Only parts with a greater number.
    pub after: u16,
    /// Most parts in the page, 0 to 1000.
    pub max: usize,
}

/// An object's facts and a page of its parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectAttributes {
    /// Facts.
    pub info: ObjectInfo,
    /// Parts, in order of number.
    pub parts: Vec<PartInfo>,
    /// Whether the object has parts behind the last of these.
    pub more_parts: bool,
}

/// An object's facts and the bytes selected.
pub struct GetResult {
    /// Facts.
    pub info: ObjectInfo,
    /// Bytes.
    pub body: OutputStream,
}

/// A bucket, as listings show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketInfo {
    /// Its name.
    pub name: BucketName,
    /// Its id.
    pub id: BucketId,
    /// Who owns it.
    pub owner: AccountId,
    /// When it was made.
    pub created_at: UnixMillis,
}

/// A storage class, as operators see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassInfo {
    /// Its name.
    pub name: StorageClass,
    /// How new objects of it are cut.
    pub geometry: Geometry,
    /// Whether nobody has chosen that, so that it follows the number of drives: only ever true of `STANDARD`.
    pub follows_drives: bool,
    /// The tier of its new objects.
    pub tier: placement::DriveTier,
}

/// The effect of a storage class on the objects that move to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassEffect {
    /// Its name.
    pub name: StorageClass,
    /// The tier that its objects prefer.
    pub tier: placement::DriveTier,
    /// Whether a drive of that tier takes new data. Otherwise drives of the nearest tier fill in.
    pub has_drives: bool,
    /// Whether its objects need a restore before a read.
    pub is_archive: bool,
}

/// A page of a listing of objects (V1 and V2 are the face's business).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListRequest {
    /// Only keys that begin with this.
    pub prefix: String,
    /// Keys that hold this behind the prefix are rolled up to a common prefix that ends with it.
    pub delimiter: Option<String>,
    /// Only keys and common prefixes strictly behind this.
    pub after: Option<String>,
    /// Most keys and common prefixes together, 0 to 1000.
    pub max: usize,
    /// Whether the objects come with their [`ListedObject::details`].
    pub has_details: bool,
}

/// A page of objects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListPage {
    /// Keys, in order of their bytes.
    pub objects: Vec<ListedObject>,
    /// Common prefixes, in order.
    pub prefixes: Vec<String>,
    /// When there is more: the `after` of the next page (the last key or common prefix of this one).
    pub next: Option<String>,
}

/// An object in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedObject {
    /// Its key.
    pub key: String,
    /// Its owner.
    pub owner: ObjectOwner,
    /// Length in bytes.
    pub len: u64,
    /// ETag without quotes.
    pub etag: String,
    /// When it was written.
    pub last_modified: UnixMillis,
    /// Its checksum's algorithm and kind, if it has one.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    /// Its storage class.
    pub class: StorageClass,
    /// Its restore, if it is archived.
    pub restore: Option<Restore>,
    /// Set if the request asks for it. The permission to list does not cover it.
    pub details: Option<Box<ListedDetails>>,
}

/// The metadata of a listed object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedDetails {
    /// Its stored headers.
    pub headers: ObjectHeaders,
    /// Its tags.
    pub tags: Tags,
    /// Its lock.
    pub lock: ObjectLock,
}

/// CreateMultipartUpload.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewUpload {
    /// To store with the object.
    pub headers: ObjectHeaders,
    /// The object's storage class; `None`: that of the bucket.
    pub class: Option<StorageClass>,
    /// Which checksum the parts will carry, and what the object's will be made of.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    /// Its tags, lock and encryption.
    pub options: WriteOptions,
    /// The condition keys of the request, with their values, for the decisions on its parts.
    pub condition_keys: Vec<(String, String)>,
}

/// An upload that has just begun.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreatedUpload {
    /// Its id.
    pub id: UploadId,
    /// The encryption of the object to be.
    pub encryption: Option<EncryptionInfo>,
    /// Its abort by a lifecycle rule.
    pub abort_date: Option<ExpiryDate>,
}

/// UploadPart.
pub struct PartRequest {
    /// The upload.
    pub upload: UploadId,
    /// The part.
    pub number: PartNumber,
    /// Exact length of the body in bytes.
    pub len: u64,
    /// To verify.
    pub digests: DeclaredDigests,
    /// The body.
    pub body: BodyStream,
    /// The key of an object that was written with one.
    pub customer_key: Option<CustomerKey>,
}

/// A part as the client names it when completing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompletedPart {
    /// Its number.
    pub number: PartNumber,
    /// The ETag that uploading it gave, without quotes.
    pub etag: String,
    /// Its checksum, if the client repeats it.
    pub checksum: Option<ChecksumValue>,
}

/// CompleteMultipartUpload.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompleteRequest {
    /// Ascending by number.
    pub parts: Vec<CompletedPart>,
    /// The whole object's checksum, if the client declares it.
    pub checksum: Option<ChecksumValue>,
    /// Over what that checksum is, if the client declares it.
    pub checksum_kind: Option<ChecksumKind>,
    /// The whole object's length, if the client declares it (`x-amz-mp-object-size`).
    pub declared_len: Option<u64>,
    /// The date and the ETag of an upload that began as a replica.
    pub replica: Option<Box<ReplicaSource>>,
    /// To hold at the commit.
    pub conditions: WriteConditions,
    /// The key of an object that was written with one.
    pub customer_key: Option<CustomerKey>,
}

/// A part, as ListParts shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartInfo {
    /// Its number.
    pub number: PartNumber,
    /// Length in bytes.
    pub len: u64,
    /// ETag without quotes.
    pub etag: String,
    /// When it was uploaded.
    pub last_modified: UnixMillis,
    /// Its checksum.
    pub checksum: Option<ChecksumValue>,
}

/// A page of parts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartPage {
    /// In order of number.
    pub parts: Vec<PartInfo>,
    /// When there are more: the last number of this page.
    pub next: Option<u16>,
    /// The tenant that began the upload.
    pub initiator: Option<AccountId>,
    /// The owner of the object to be.
    pub owner: ObjectOwner,
    /// The upload's checksum, as it was created.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    /// The storage class of the object to be.
    pub class: StorageClass,
    /// The upload's abort by a lifecycle rule.
    pub abort_date: Option<ExpiryDate>,
}

/// ListMultipartUploads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UploadsRequest {
    /// Only keys that begin with this.
    pub prefix: String,
    /// As for objects.
    pub delimiter: Option<String>,
    /// Only uploads behind this key; with `after_upload`, also this key's uploads behind that one.
    pub after_key: Option<String>,
    /// See `after_key`.
    pub after_upload: Option<UploadId>,
    /// Most uploads and common prefixes together, 0 to 1000.
    pub max: usize,
}

/// An upload in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadInfo {
    /// Its key.
    pub key: String,
    /// Its id.
    pub upload: UploadId,
    /// When it was begun.
    pub initiated: UnixMillis,
    /// The tenant that began it.
    pub initiator: AccountId,
    /// The owner of the object to be.
    pub owner: ObjectOwner,
    /// Its checksum.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    /// The storage class of the object to be.
    pub class: StorageClass,
}

/// A page of uploads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UploadPage {
    /// In order of key, then of upload id.
    pub uploads: Vec<UploadInfo>,
    /// Common prefixes, in order.
    pub prefixes: Vec<String>,
    /// When there is more: where the next page begins (a key, or a common prefix without an upload).
    pub next: Option<(String, Option<UploadId>)>,
}

/// What CopyObject does with the source's headers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyHeaders {
    /// Keeps them, but for the website redirect, which belongs to one object.
    Keep,
    /// As [`CopyHeaders::Keep`], and gives the copy this website redirect.
    KeepAndRedirect(String),
    /// Puts these in their place.
    Replace(ObjectHeaders),
}

/// CopyObject. The source is a proof of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyRequest {
    /// What happens to the headers.
    pub headers: CopyHeaders,
    /// The copy's storage class; `None`: that of its bucket, whatever the source has.
    pub class: Option<StorageClass>,
    /// Conditions on the source.
    pub source_conditions: ReadConditions,
    /// Conditions on the target.
    pub conditions: WriteConditions,
    /// A checksum algorithm to compute over all bytes, unless the source has that checksum.
    pub checksum: Option<ChecksumAlgorithm>,
    /// A multipart source shorter than this is rewritten as one part, with a plain ETag. A longer one shares its parts.
    pub joined_below_bytes: u64,
    /// Its tags, lock and encryption.
    pub options: WriteOptions,
    /// The key of a source that was written with one.
    pub source_key: Option<CustomerKey>,
}

/// UploadPartCopy. The source is a proof of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartCopyRequest {
    /// The upload.
    pub upload: UploadId,
    /// The part.
    pub number: PartNumber,
    /// `x-amz-copy-source-range`: first and last byte, both inclusive; beyond the end is an error.
    pub range: Option<(u64, u64)>,
    /// Conditions on the source.
    pub source_conditions: ReadConditions,
    /// The key of an object that was written with one.
    pub customer_key: Option<CustomerKey>,
    /// The key of a source that was written with one.
    pub source_key: Option<CustomerKey>,
}
