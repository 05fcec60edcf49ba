//! The files of this service, in one internal bucket for each tenant, which `/table-stores/ACCOUNT` names.

use bytes::{Bytes, BytesMut};
use futures::TryStreamExt as _;
use kv::Batch;
use kv::control::{self, FORMAT_VERSION, TABLE_STORE};
use objects::{
    BucketSetup, CreateBucketError, DeleteBucketError, EncryptionRequest, EtagCondition, Failure,
    GetError, GetRequest, ListRequest, LostVersion, PutError, PutRequest,
};
use serde::{Deserialize, Serialize};
use tenancy::InternalBucket;
use tenancy::action::{DeleteObject, GetObject, ListBucket, PutObject};
use types::{AccountId, BucketName, ObjectKey};

use crate::TableBackups;
use crate::error::BackupError;

const FILE: &str = "a file of the backup or the log";

/// Whether a quota may refuse a file. The file counts as usage either way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QuotaRule {
    Enforced,
    /// For a recovery log, whose writes are already acknowledged, and for the backup that a deletion awaits.
    Waived,
}

#[derive(Serialize, Deserialize)]
struct StoreRecord {
    v: u32,
    /// Has a random part, so that no tenant can take it first.
    bucket: BucketName,
}

/// A tenant's internal bucket.
pub(crate) struct FileStore<'a> {
    objects: &'a objects::Engine,
    bucket: InternalBucket,
}

pub(crate) fn object_key(text: &str) -> Result<ObjectKey, BackupError> {
    ObjectKey::new(text)
        .map_err(|_| BackupError::Failed("S3InvalidKey", "the prefix is too long".to_owned()))
}

impl TableBackups {
    /// `None` if the tenant has no files.
    pub(crate) async fn find_store(
        &self,
        owner: AccountId,
    ) -> Result<Option<FileStore<'_>>, BackupError> {
        let key = TABLE_STORE.key(&[&owner])?;
        let Some((record, _)) = control::read::<StoreRecord>(&*self.kv, &key).await? else {
            return Ok(None);
        };
        Ok(self
            .gate
            .internal_bucket(record.bucket)
            .await?
            .map(|bucket| FileStore { objects: &self.objects, bucket }))
    }

    /// Creates the bucket if the tenant has none.
    pub(crate) async fn store(&self, owner: AccountId) -> Result<FileStore<'_>, BackupError> {
        let key = TABLE_STORE.key(&[&owner])?;
        kv::transact(&self.runtime, || async {
            if let Some(store) = self.find_store(owner).await? {
                return Ok(Some(store));
            }
            let found = control::read::<StoreRecord>(&*self.kv, &key).await?;
            if let Some((record, _)) = &found {
                let proof = self.gate.own_new_bucket(record.bucket.clone(), owner).await?;
                let setup = BucketSetup { is_internal: true, ..BucketSetup::default() };
                match Box::pin(self.objects.create_bucket_with(proof, setup)).await {
                    Err(CreateBucketError::Failure(failure)) => return Err(failure.into()),
                    // An ordinary bucket has taken the name of a former one.
                    Err(_) if self.find_store(owner).await?.is_none() => {}
                    _ => return Ok(None),
                }
            }
            let name = format!("table-backups-{:016x}", self.runtime.entropy.nonzero_u64());
            let (bucket, mut batch) =
                (BucketName::new(&name).expect("a valid name"), Batch::default());
            control::put(
                &mut batch,
                key.clone(),
                found.map(|(_, read)| read),
                &StoreRecord { v: FORMAT_VERSION, bucket },
            )?;
            self.commit(batch).await?;
            Ok(None)
        })
        .await
    }
}

impl FileStore<'_> {
    /// Stores a file, encrypted whatever the cluster's default is. Gives `false` if the name has one already, which stays.
    pub(crate) async fn create(
        &self,
        name: &str,
        bytes: Vec<u8>,
        quota: QuotaRule,
    ) -> Result<bool, BackupError> {
        let mut request = PutRequest::of_bytes(bytes.into(), "application/octet-stream");
        (request.options.encryption, request.conditions.if_none_match) =
            (EncryptionRequest::Managed, Some(EtagCondition::Any));
        request.options.waives_quota = quota == QuotaRule::Waived;
        match Box::pin(
            self.objects.put_object(self.bucket.object::<PutObject>(object_key(name)?), request),
        )
        .await
        {
            Err(PutError::PreconditionFailed) => Ok(false),
            stored => Ok(stored.map(|_| true)?),
        }
    }

    /// Reads a file. The error is permanent if its drives have lost it.
    pub(crate) async fn read(&self, name: &str) -> Result<Bytes, BackupError> {
        let error = match self.try_read(name).await {
            Err(error) if error.permanent().is_none() => error,
            read => return read,
        };
        let files = self.unreadable_files().await?;
        let is_lost =
            files.iter().any(|file| file.key == name && file.loss.verdict.is_proven_lost());
        Err(if is_lost { BackupError::damaged(FILE) } else { error })
    }

    /// The files that are lost, or whose drives are away.
    pub(crate) async fn unreadable_files(&self) -> Result<Vec<LostVersion>, BackupError> {
        let bucket = self.bucket.bucket::<ListBucket>().resource().id;
        let mut files = Vec::new();
        let mut from = None;
        loop {
            let page = self.objects.lost_versions(Some(bucket), from.as_deref()).await?;
            files.extend(page.versions);
            from = page.next;
            if from.is_none() {
                return Ok(files);
            }
        }
    }

    async fn try_read(&self, name: &str) -> Result<Bytes, BackupError> {
        let proof = self.bucket.object::<GetObject>(object_key(name)?);
        let found = match Box::pin(self.objects.get_object(proof, GetRequest::default())).await {
            Err(GetError::NoSuchKey) => {
                return Err(BackupError::damaged(FILE));
            }
            found => found?,
        };
        let append = |mut all: BytesMut, piece: Bytes| async move {
            all.extend_from_slice(&piece);
            Ok(all)
        };
        let whole = found.body.try_fold(BytesMut::with_capacity(found.info.len as usize), append);
        Ok(whole.await.map_err(Failure::from)?.freeze())
    }

    /// Up to `max` names that begin with `prefix` and lie behind `after`.
    pub(crate) async fn list(
        &self,
        prefix: &str,
        after: Option<String>,
        max: usize,
    ) -> Result<Vec<String>, BackupError> {
        let request =
            ListRequest { prefix: prefix.to_owned(), after, max, ..ListRequest::default() };
        let page = Box::pin(self.objects.list_objects(self.bucket.bucket(), request)).await?;
        Ok(page.objects.into_iter().map(|object| object.key).collect())
    }

    pub(crate) async fn delete(&self, names: &[String]) -> Result<(), BackupError> {
        let proofs =
            names.iter().map(|name| Ok(self.bucket.object::<DeleteObject>(object_key(name)?)));
        let proofs = proofs.collect::<Result<Vec<_>, BackupError>>()?;
        Ok(Box::pin(self.objects.delete_objects(proofs))
            .await
            .into_iter()
            .try_for_each(|outcome| outcome.map(drop))?)
    }

    /// Deletes the bucket if it is empty, so that its tenant can be removed.
    pub(crate) async fn release(self) -> Result<(), BackupError> {
        match Box::pin(self.objects.delete_bucket(self.bucket.bucket())).await {
            Ok(())
            | Err(
                DeleteBucketError::NotEmpty | DeleteBucketError::Failure(Failure::NoSuchBucket),
            ) => Ok(()),
            Err(DeleteBucketError::Failure(failure)) => Err(failure.into()),
        }
    }
}
