//! ListMultipartUploads: as a listing of objects, except that one key may have many uploads.

use std::borrow::Cow;

use kv::KeyRange;
use object_records::upload::{self, Upload};
use object_records::{Home, Record as _, Undecodable};
use tenancy::Authorized;
use tenancy::action::ListBucketMultipartUploads;
use types::{UploadId, limits};

use crate::engine::Engine;
use crate::error::Failure;
use crate::model::{ObjectOwner, UploadInfo, UploadPage, UploadsRequest};
use crate::ops::list::{Begin, Listable, Walk, cut};

impl Engine {
    /// A page of a bucket's uploads.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn list_uploads(
        &self,
        proof: Authorized<ListBucketMultipartUploads>,
        request: UploadsRequest,
    ) -> Result<UploadPage, Failure> {
        let floor = proof.read_floor();
        let home = Home::of(proof.into_resource().id);
        let mut walk = Walk::new(&request.prefix, request.delimiter.as_deref(), request.max);
        let range = begin(home, &request, &walk);
        let uploads: Vec<UploadInfo> = self.visit_page(home, floor, range, &mut walk).await?;
        let next = walk.next().map(|last| match uploads.last() {
            Some(upload) if upload.key == last => (last, Some(upload.upload)),
            _ => (last, None),
        });
        Ok(UploadPage { uploads, next, prefixes: walk.prefixes })
    }
}

/// What is to be visited; `None` when nothing is.
fn begin(home: Home, request: &UploadsRequest, walk: &Walk<'_>) -> Option<KeyRange> {
    let begin = walk.first(request.after_key.as_deref())?;
    let all = upload::range(home, &request.prefix);
    match (begin, request.after_upload) {
        (Begin::At, _) => Some(all),
        (Begin::BehindAll(prefix), _) => all.starting_at(upload::range(home, prefix).end().clone()),
        (Begin::Behind(key), Some(id)) if key.len() <= limits::OBJECT_KEY_MAX_BYTES => {
            all.starting_at(upload::key(home, key, id).successor())
        }
        (Begin::Behind(key), _) => all.starting_at(upload::behind(home, cut(key))),
    }
}

impl Listable for UploadInfo {
    type Id = UploadId;

    fn range(home: Home, prefix: &str) -> KeyRange {
        upload::range(home, prefix)
    }

    fn parse_key(key: &[u8]) -> Result<(Cow<'_, str>, UploadId), Undecodable> {
        let (_, text, id) = upload::parse_key(key).ok_or(Undecodable("upload"))?;
        Ok((text.into(), id))
    }

    fn decode(key: String, upload: UploadId, value: &[u8]) -> Result<Self, Undecodable> {
        let Upload { initiated, initiator, checksum, class, acl, .. } = Upload::decode(value)?;
        Ok(Self {
            key,
            upload,
            initiated,
            initiator,
            owner: ObjectOwner::of(acl.as_ref()),
            checksum,
            class,
        })
    }
}
