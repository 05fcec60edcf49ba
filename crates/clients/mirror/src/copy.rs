//! Copies one version: whole, or in the parts that it was uploaded in, so that its ETag and checksum stay.
//!
//! No object is stored without a digest that its bytes have to fit. That is the source's ETag or, where that is no
//! digest, the MD5 of an earlier read. A file has no digest to lose: it must not change while it is read.

use std::collections::BTreeMap;
use std::ops::Range;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::Method;
use parking_lot::Mutex;
use s3_client::pace::paced;
use s3_client::{
    BUFFERED_MAX_BYTES, Observed, S3Request, UploadChecksum, UploadDescription, UploadError,
    UploadFeature, UploadLayout, UploadPart, UploadReceipt, UploadSource, UploadStep, parse_etag,
};

use crate::content::{self, StoredVersion, wrong_digest, wrong_length};
use crate::details::{USER_PREFIX, VersionDetails, tags_query, time_text};
use crate::digests::{DigestMeter, DigestVerdict, RecordedDigests};
use crate::fault::{FaultKind, MirrorFault, MirrorResult, retry};
use crate::key::KeyPair;
use crate::pass::PassMode;
use crate::plan::Permit;
use crate::report::Severity;
use crate::stores::folder::FolderStore;
use crate::stores::server::ServerStore;
use crate::stores::{
    ByteStream, ListedVersion, MirrorTarget, NULL_ID, ObjectStore as _, StoreKind,
};

const ENCRYPTION: &str = "x-amz-server-side-encryption";

/// The copy of one version.
pub(crate) struct VersionCopy<'a> {
    pub(crate) pair: &'a KeyPair<'a>,
    pub(crate) version: &'a ListedVersion,
    /// Its id in the target, if that takes versions.
    pub(crate) id: Option<&'a str>,
    /// The tags to store in place of the source's.
    pub(crate) tags: Option<&'a BTreeMap<String, String>>,
}

impl VersionCopy<'_> {
    pub(crate) async fn run(&self, _permit: &Permit) -> MirrorResult<()> {
        let clock = &*self.pair.job.clock;
        match &self.pair.job.target {
            MirrorTarget::Folder(folder) => {
                retry(clock, || Box::pin(self.write_file(folder))).await
            }
            MirrorTarget::Server(server) if server.confuses(&self.pair.to.key) => {
                let message = "the target would change the slashes or dots in its key, and so overwrite another object";
                Err(MirrorFault::new(FaultKind::Impossible, message))
            }
            MirrorTarget::Server(server) if self.version.is_marker => {
                let request = || {
                    self.begin(server, Method::DELETE).header("x-minio-source-deletemarker", "true")
                };
                server.send(request).await.map(drop)
            }
            MirrorTarget::Server(server) => {
                let unchecked = retry(clock, || Box::pin(self.upload(server))).await?;
                let Some(copy) = unchecked else { return Ok(()) };
                Box::pin(self.read_back(&copy)).await;
                Ok(())
            }
        }
    }

    /// A failure is a remark, because the next pass may list a wrong copy with the source's ETag.
    async fn read_back(&self, copy: &ListedVersion) {
        match content::is_same(self.pair, self.version, copy, PassMode::Verify).await {
            Ok(true) => self.pair.job.proven.confirm(&self.pair.to, self.version, copy),
            Ok(false) => {
                self.remark(Severity::Failed, "its new copy has other bytes: --verify replaces it")
            }
            Err(fault) if fault.is_gone() => {}
            Err(fault) => {
                let cause =
                    format!("its new copy could not be compared, which --verify does: {fault}");
                self.remark(Severity::Failed, &cause);
            }
        }
    }

    fn original(&self) -> StoredVersion<'_> {
        StoredVersion::in_source(self.pair, self.version)
    }

    fn remark(&self, severity: Severity, cause: &str) {
        self.pair.job.remark(severity, cause, &self.pair.name(Some(self.version)));
    }

    fn counted(&self, bytes: ByteStream) -> ByteStream {
        let progress = self.pair.job.progress.clone();
        bytes.inspect_ok(move |piece| progress.add_sent(piece.len() as u64)).boxed()
    }

    /// The next pass reads the file back, which also covers a source without digests.
    async fn write_file(&self, folder: &FolderStore) -> MirrorResult<()> {
        let KeyPair { job, from, to, .. } = self.pair;
        let size = self.version.size;
        let _turn = if size > BUFFERED_MAX_BYTES { job.streams.acquire().await.ok() } else { None };
        let parts = self.original().parts().await?;
        let (details, bytes) = job.source.read(from, self.version, None).await?;
        let recorded = self.original().recorded(&details, parts);
        let bytes = paced(self.counted(bytes), job.limit.clone());
        let checked = CheckedBytes { bytes, left: size, meter: recorded.meter(), recorded };
        folder
            .write(to, self.version, stream::try_unfold(checked, CheckedBytes::advance).boxed())
            .await
    }

    /// Returns the copy if it has to be read back, because the uploader has cut other parts than the digest covers.
    async fn upload(&self, server: &ServerStore) -> MirrorResult<Option<ListedVersion>> {
        let KeyPair { job, to, .. } = self.pair;
        let parts = self.original().parts().await?;
        let upload = self.prepare(server).await?;
        let recorded = self.original().recorded(&upload.details, parts);
        // An interrupted run may have left an upload, but it looks like that of an application.
        if !recorded.parts.is_empty() && job.mandate().seeks_losses() {
            // A failure only costs its space.
            drop(server.client(&to.bucket).abort_uploads(&to.key).await);
        }
        let mut description = self.as_recorded(&upload.details, &recorded);
        let mut receipt = None;
        if self.original().is_file() || (recorded.md5.is_some() && description.keeps_layout()) {
            receipt = upload.send(&description).await?;
        }
        if receipt.is_none() {
            description = Box::pin(self.as_measured(&recorded)).await?;
            receipt = upload.send(&description).await?;
        }
        let receipt = receipt.ok_or_else(|| {
            let message = "its bytes differ between two reads, or change on their way to the target, so they are not copied";
            MirrorFault::new(FaultKind::Refused, message)
        })?;
        upload.name_losses(&description, &receipt);
        let copy = ListedVersion {
            id: self.id.unwrap_or(NULL_ID).to_owned(),
            is_read_by_key: self.id.is_none(),
            size: self.version.size,
            etag: receipt.etag,
            ..ListedVersion::default()
        };
        Box::pin(upload.name_dropped_header(&copy)).await;
        if description.md5.is_some()
            && description.md5 != parse_etag(&receipt.sent_etag).map(|it| it.md5)
        {
            return Ok(Some(copy));
        }
        if copy.etag == receipt.sent_etag && copy.etag != self.version.etag {
            job.proven.confirm(to, self.version, &copy);
        }
        Ok(None)
    }

    async fn prepare<'a>(&'a self, server: &'a ServerStore) -> MirrorResult<VersionUpload<'a>> {
        let KeyPair { job, from, to, .. } = self.pair;
        let mut opened = None;
        // A long body may have to wait for its turn, during which the source would close the connection.
        let mut details = if (1..=BUFFERED_MAX_BYTES).contains(&self.version.size) {
            let (details, bytes) = job.source.read(from, self.version, None).await?;
            opened = Some(bytes);
            details
        } else {
            job.source.describe(from, self.version).await?
        };
        if let Some(listed) = self.version.details.as_ref().filter(|_| self.id.is_some()) {
            details.restore_metadata(listed);
        }
        if let Some(tags) = self.tags {
            details.set_tags(tags.clone());
        }
        let wants_encryption = match server.kind {
            StoreKind::Undercroft => details.encryption.is_some(),
            StoreKind::S3 => self.has_chosen_encryption(&details),
            // MinIO refuses the header unless it has a KMS.
            _ => false,
        };
        // The header would override the bucket's default, which may be stronger.
        let demands_encryption =
            wants_encryption && server.lacks_default_encryption(&to.bucket).await?;
        let opened = Mutex::new(opened);
        Ok(VersionUpload { copy: self, server, details, demands_encryption, opened })
    }

    /// AWS and Undercroft report `AES256` for every object, but MinIO only if a user has chosen it.
    fn has_chosen_encryption(&self, details: &VersionDetails) -> bool {
        details.is_under_kms()
            || (details.encryption.is_some() && self.pair.job.source.kind().is_minios())
    }

    fn as_recorded(
        &self,
        details: &VersionDetails,
        recorded: &RecordedDigests,
    ) -> UploadDescription {
        let checksum = details.checksum.as_ref().filter(|_| recorded.checksum.is_some());
        let checksum = checksum.map(|it| UploadChecksum {
            algorithm: it.algorithm.to_owned(),
            value: it.value.clone(),
            is_full_object: it.is_full_object || recorded.parts.is_empty(),
        });
        self.description(recorded.parts.clone(), recorded.md5, checksum)
    }

    /// Reads the source once, judges its bytes, and describes them by their true digests.
    async fn as_measured(&self, recorded: &RecordedDigests) -> MirrorResult<UploadDescription> {
        let measured = self.original().measure(recorded.meter()).await?;
        if recorded.judge(&measured) == DigestVerdict::Wrong {
            return Err(wrong_digest());
        }
        let is_full = recorded.checksum.as_ref() == Some(&measured.full_checksum);
        let composite = measured.composite_checksum.filter(|_| !is_full);
        let checksum = UploadChecksum {
            algorithm: recorded.algorithm.to_owned(),
            is_full_object: composite.is_none(),
            value: composite.unwrap_or(measured.full_checksum),
        };
        // The copy keeps an ETag that only looks like a digest. A checksum shows later readers that it is intact.
        let needs_proof = self.id.is_some()
            && parse_etag(&self.version.etag).is_some_and(|it| it.md5 != measured.md5);
        let is_kept = needs_proof || recorded.checksum.as_ref() == Some(&checksum.value);
        Ok(self.description(measured.parts, Some(measured.md5), is_kept.then_some(checksum)))
    }

    fn description(
        &self,
        parts: Vec<UploadPart>,
        md5: Option<[u8; 16]>,
        checksum: Option<UploadChecksum>,
    ) -> UploadDescription {
        let is_taken = |it: &UploadChecksum| match self.pair.job.target_kind {
            StoreKind::Undercroft => true,
            // Garage serves a composite checksum as that of the bytes, so that SDKs reject each download.
            StoreKind::S3 if !it.is_full_object => false,
            // Older servers ignore this algorithm instead of refusing it.
            _ => it.algorithm != "crc64nvme",
        };
        UploadDescription {
            len: self.version.size,
            layout: if parts.is_empty() { UploadLayout::Whole } else { UploadLayout::Parts(parts) },
            md5,
            checksum: checksum.filter(is_taken),
            optional: UploadFeature::ALL,
        }
    }

    /// A write that keeps the version's id, date and ETag, if the target takes those.
    fn begin(&self, server: &ServerStore, method: Method) -> S3Request {
        let request = self.identified(server.object(method, &self.pair.to));
        let is_named = |id: &&str| *id != NULL_ID || self.pair.is_versioned;
        self.id
            .filter(is_named)
            .into_iter()
            .fold(request, |request, id| request.query("versionId", id))
    }

    fn identified(&self, request: S3Request) -> S3Request {
        let request = self.marked(request);
        match (self.id, self.version) {
            (None, _) => request,
            (Some(_), ListedVersion { etag, date_ns, .. }) => {
                let request = request.header("x-minio-source-mtime", time_text(*date_ns));
                if etag.is_empty() { request } else { request.header("x-minio-source-etag", etag) }
            }
        }
    }

    fn marked(&self, request: S3Request) -> S3Request {
        match self.id {
            Some(_) => request
                .header("x-minio-source-replication-request", "true")
                .header("x-undercroft-import", "true"),
            None => request,
        }
    }
}

/// Bytes that end in a failure unless they have their length and their digests.
struct CheckedBytes {
    bytes: ByteStream,
    left: u64,
    meter: DigestMeter,
    recorded: RecordedDigests,
}

impl CheckedBytes {
    async fn advance(mut self) -> MirrorResult<Option<(bytes::Bytes, Self)>> {
        let Some(piece) = self.bytes.try_next().await? else {
            return match self.recorded.judge(&self.meter.finish()) {
                _ if self.left > 0 => Err(wrong_length()),
                DigestVerdict::Wrong => Err(wrong_digest()),
                DigestVerdict::Right | DigestVerdict::Unproven => Ok(None),
            };
        };
        self.left = self.left.checked_sub(piece.len() as u64).ok_or_else(wrong_length)?;
        self.meter.update(&piece);
        Ok(Some((piece, self)))
    }
}

/// A version as the uploader sees it.
struct VersionUpload<'a> {
    copy: &'a VersionCopy<'a>,
    server: &'a ServerStore,
    details: VersionDetails,
    demands_encryption: bool,
    /// The body of the reply that brought the details.
    opened: Mutex<Option<ByteStream>>,
}

impl VersionUpload<'_> {
    /// `None` if the bytes do not fit the description, and were not stored.
    async fn send(&self, description: &UploadDescription) -> MirrorResult<Option<UploadReceipt>> {
        match self.copy.pair.job.uploader.upload(description, self).await {
            Ok(receipt) => Ok(Some(receipt)),
            Err(UploadError::WrongDigest) => Ok(None),
            Err(UploadError::WrongLength) => Err(wrong_length()),
            Err(UploadError::Source(fault)) => Err(fault),
            Err(UploadError::Target(error)) => Err(self.server.fault(error)),
        }
    }

    fn with_details(&self, mut request: S3Request) -> S3Request {
        let details = &self.details;
        for (name, value) in &details.headers {
            request = if name.starts_with("x-amz-") {
                request.header(name, String::from_utf8_lossy(value))
            } else {
                request.raw_header(name, value.clone())
            };
        }
        if let Observed::Present(tags) = &details.tags {
            request = request.header("x-amz-tagging", tags_query(tags));
        }
        if let Observed::Present(retention) = &details.retention
            && retention.until_ns > self.copy.pair.job.now_ns()
        {
            request = request
                .header("x-amz-object-lock-mode", &retention.mode)
                .header("x-amz-object-lock-retain-until-date", time_text(retention.until_ns));
        }
        if details.hold == Observed::Present(()) {
            request = request.header("x-amz-object-lock-legal-hold", "ON");
        }
        if let Some(class) = &details.class {
            request = request.header("x-amz-storage-class", class);
        }
        if self.demands_encryption { request.header(ENCRYPTION, "AES256") } else { request }
    }

    /// Other servers may silently drop a header that listings do not show, so only a request can tell.
    async fn name_dropped_header(&self, written: &ListedVersion) {
        let Self { copy, server, details, .. } = self;
        if server.kind == StoreKind::Undercroft
            || details.unlisted_difference(&VersionDetails::default()).is_none()
        {
            return;
        }
        match retry(&*server.clock, || server.describe(&copy.pair.to, written)).await {
            Ok(stored) => {
                if let Some(name) = details.unlisted_difference(&stored) {
                    copy.remark(
                        Severity::Left,
                        &format!("the target has not kept its header `{name}`"),
                    );
                }
            }
            Err(fault) => {
                copy.remark(Severity::Left, &format!("its headers could not be read back: {fault}"))
            }
        }
    }

    /// Names the losses that no later comparison shows. Those of tags and active locks it does show.
    fn name_losses(&self, description: &UploadDescription, receipt: &UploadReceipt) {
        let Self { copy, details, .. } = self;
        let is_dropped = |feature| receipt.dropped.contains(&feature);
        let mut metadata = details.headers.iter().filter(|(name, _)| name.starts_with(USER_PREFIX));
        if metadata.any(|(_, value)| std::str::from_utf8(value).is_err()) {
            copy.remark(Severity::Left, "bytes of its metadata that are not UTF-8 were replaced");
        }
        if let Some(class) =
            details.class.as_ref().filter(|_| is_dropped(UploadFeature::StorageClass))
        {
            let cause = format!("the target has no storage class {class}, so it got the default");
            copy.remark(Severity::Left, &cause);
        }
        if details.is_under_kms() {
            copy.remark(
                Severity::Left,
                "its KMS key stays behind: the target's own encryption applies",
            );
        }
        if copy.has_chosen_encryption(details) && !receipt.headers.contains_key(ENCRYPTION) {
            copy.remark(Severity::Note, "it was encrypted, but the target reports no encryption");
        }
        if matches!(&details.retention, Observed::Present(it) if it.until_ns <= copy.pair.job.now_ns())
        {
            copy.remark(Severity::Note, "its retention has expired, so the copy has none");
        }
        let sent = description.checksum.as_ref().filter(|_| !is_dropped(UploadFeature::Checksum));
        if let Some(checksum) = &details.checksum
            && sent.is_none_or(|it| !checksum.value.starts_with(&it.value))
        {
            copy.remark(Severity::Note, "its additional checksum was dropped");
        }
    }
}

#[async_trait::async_trait]
impl UploadSource for VersionUpload<'_> {
    type Error = MirrorFault;

    fn request(&self, step: UploadStep) -> S3Request {
        let copy = self.copy;
        let plain = || self.server.object(step.method(), &copy.pair.to);
        match step {
            UploadStep::Put | UploadStep::Begin => {
                self.with_details(copy.begin(self.server, step.method()))
            }
            UploadStep::Part => copy.marked(plain()),
            UploadStep::Complete if copy.id.is_some() => copy
                .identified(plain())
                .header("x-minio-replication-actual-object-size", copy.version.size.to_string()),
            UploadStep::Complete | UploadStep::Abort => plain(),
        }
    }

    async fn read(&self, range: Range<u64>) -> MirrorResult<ByteStream> {
        let VersionCopy { pair, version, .. } = self.copy;
        let opened = self.opened.lock().take().filter(|_| range == (0..version.size));
        let bytes = match opened {
            Some(bytes) => bytes,
            None => pair.job.source.read(&pair.from, version, Some(range)).await?.1,
        };
        Ok(self.copy.counted(bytes))
    }

    fn is_passing(&self, fault: &MirrorFault) -> bool {
        fault.kind == FaultKind::Passing
    }
}
