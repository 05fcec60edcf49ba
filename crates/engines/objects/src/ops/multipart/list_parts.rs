//! ListParts.

use kv::{Cursor, Reader};
use object_records::Record as _;
use object_records::part::{self, Part};
use object_records::upload::Upload;
use tenancy::UploadProof;
use tenancy::action::ListMultipartUploadParts;
use types::{PartNumber, UploadId, limits};

use super::UploadPlace;
use crate::engine::Engine;
use crate::error::{Failure, UploadError};
use crate::model::{ObjectOwner, PartInfo, PartPage};

impl Engine {
    /// A page of an upload's parts behind number `after` (0: from the first), at most `max` (0 to 1000).
    ///
    /// # Errors
    /// [`UploadError::NoSuchUpload`] also when it was completed or aborted.
    pub async fn list_parts(
        &self,
        proof: impl Into<UploadProof<ListMultipartUploadParts>>,
        upload: UploadId,
        after: u16,
        max: usize,
    ) -> Result<PartPage, UploadError> {
        let place = &UploadPlace::of_proof(proof.into(), upload);
        kv::read_snapshot(&*self.inner.kv, |reader| async move {
            self.read_part_page(&*reader, place, after, max).await
        })
        .await
    }

    async fn read_part_page(
        &self,
        reader: &dyn Reader,
        place: &UploadPlace,
        after: u16,
        max: usize,
    ) -> Result<PartPage, UploadError> {
        let found = reader.get(&place.record_key()).await?;
        let Upload { checksum, class, initiated, initiator, acl, .. } = place.admit_open(found)?.0;
        let bucket = self.read_bucket(place.home).await?;
        let abort_date = self.abort_date_of(&bucket, &place.key, initiated).await;
        let (initiator, owner) = (Some(initiator), ObjectOwner::of(acl.as_ref()));
        let mut page =
            PartPage { initiator, owner, checksum, class, abort_date, ..PartPage::default() };
        let max = max.min(limits::LIST_PAGE_MAX_KEYS);
        let all = part::range(place.home, place.id);
        let range = match after {
            0 => Some(all),
            _ => all.starting_at(part::key(place.home, place.id, after).successor()),
        };
        let Some(range) = range.filter(|_| max > 0) else { return Ok(page) };
        // One entry more than the page shows whether another page follows.
        let mut parts = Cursor::new(reader, range).page_entries(max + 1);
        while let Some(entry) = parts.next().await? {
            if page.parts.len() == max {
                page.next = page.parts.last().map(|part| part.number.get());
                break;
            }
            page.parts.push(info(&entry)?);
        }
        Ok(page)
    }
}

fn info(entry: &kv::Entry) -> Result<PartInfo, UploadError> {
    let (_, number) = part::parse_key(entry.key.as_bytes()).ok_or(Failure::Damaged("part"))?;
    let part = Part::decode(&entry.value).map_err(Failure::from)?;
    Ok(PartInfo::of(number, part)?)
}

impl PartInfo {
    /// What part `number` shows of itself.
    pub(crate) fn of(number: u16, part: Part) -> Result<Self, Failure> {
        Ok(Self {
            number: PartNumber::new(i64::from(number)).ok_or(Failure::Damaged("part"))?,
            len: part.len,
            etag: part.etag().to_text(),
            last_modified: part.last_modified,
            checksum: part.checksum,
        })
    }
}
