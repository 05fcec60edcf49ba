//! The versions that were deleted while they could not be read. A standby may have their last copies, and must keep those.

use kv::{Batch, Cursor, Direction, Key, KeyRange, KvError, Write, control};
use object_records::name::{self, NameRecord};
use object_records::site::SiteMark;
use object_records::version::VersionName;
use object_records::{Home, Place, Record as _};
use types::{BucketId, Revision};

use super::bucket_settings::BucketState;
use super::ledger::Ledger;
use crate::engine::Engine;
use crate::error::Failure;

const LAST_COPIES: &str = "last-copies";
const NAMES_PER_PAGE: usize = 256;

/// `/site-buckets/last-copies/{identity}`: a version of this bucket was deleted while it could not be read. The record
/// outlasts the bucket, whose deletion may come before that of the version has reached the standby.
#[derive(Clone, Copy, Debug, serde::Serialize, serde::Deserialize)]
pub struct LastCopyNote {
    v: u32,
    /// The id under which both sites know the bucket.
    pub identity: BucketId,
    bucket: BucketId,
}

/// A page of the versions that were deleted while they could not be read. It may be empty although more follow.
#[derive(Debug, Default)]
pub struct UnreadableRemovals {
    /// The key and the name of each.
    pub slots: Vec<(String, VersionName)>,
    /// The last record that the page covers; `None` at the end.
    pub next: Option<Key>,
}

fn last_copy_key(identity: BucketId) -> Result<Key, KvError> {
    Ok(control::SITE_BUCKETS.key(&[&LAST_COPIES, &identity])?)
}

/// Adds the [`LastCopyNote`] of a primary's bucket.
pub(crate) fn note_last_copy_of_bucket(
    bucket: &BucketState,
    ledger: &mut Ledger,
) -> Result<(), KvError> {
    if bucket.flags.site.mark == SiteMark::Leading {
        let id = bucket.home.bucket();
        let identity = bucket.flags.site.identity.unwrap_or(id);
        let note = LastCopyNote { v: control::FORMAT_VERSION, identity, bucket: id };
        ledger.put(last_copy_key(identity)?, control::encode(&note)?.into());
    }
    Ok(())
}

impl Engine {
    /// The buckets, also deleted ones, from which a version was deleted while it could not be read.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn buckets_with_last_copies(&self) -> Result<Vec<LastCopyNote>, KvError> {
        let all = KeyRange::prefix(&control::SITE_BUCKETS.prefix(&[&LAST_COPIES])?);
        let mut entries = Cursor::live(&*self.inner.kv, all);
        let mut notes = Vec::new();
        while let Some(entry) = entries.next().await? {
            notes.extend(control::parse::<LastCopyNote>(&entry.value));
        }
        Ok(notes)
    }

    /// Those versions of the bucket of `note`, behind the `next` of an earlier page.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn unreadable_removals(
        &self,
        note: LastCopyNote,
        after: Option<Key>,
    ) -> Result<UnreadableRemovals, Failure> {
        let all = name::range(Home::of(note.bucket));
        let range = after.map_or(Some(all.clone()), |last| all.beyond(&last, Direction::Forward));
        let Some(range) = range else { return Ok(UnreadableRemovals::default()) };
        let page = self.inner.kv.scan(&range, NAMES_PER_PAGE, Direction::Forward).await?;
        let mut slots = Vec::new();
        for entry in &page.entries {
            let record = NameRecord::decode(&entry.value).ok().filter(|it| it.was_unreadable);
            let key = name::parse_key(entry.key.as_bytes()).map(|(_, key)| key);
            slots.extend(key.zip(record.map(|record| record.name)));
        }
        let next = page.entries.last().filter(|_| page.more).map(|last| last.key.clone());
        Ok(UnreadableRemovals { slots, next })
    }

    /// Takes a bucket from [`Self::buckets_with_last_copies`], because neither site has it any more.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn forget_last_copies(&self, identity: BucketId) -> Result<(), Failure> {
        let mut batch = Batch::default();
        batch.write(Write::Delete(last_copy_key(identity)?)).frees_room();
        self.commit_once(batch).await.map(drop)
    }

    /// The revision at which the version of this name was deleted, if its bytes could not be read then.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn unreadable_removal(
        &self,
        bucket: BucketId,
        key: &str,
        name: VersionName,
    ) -> Result<Option<Revision>, Failure> {
        let place = Place { home: Home::of(bucket), key };
        if name != VersionName::Null {
            let [Some(found)] = self.look([name::key(place, name)]).await? else { return Ok(None) };
            return Ok(NameRecord::decode(&found.value)?.was_unreadable.then_some(found.revision));
        }
        // Each null version has a record of its own, which the removal of a later one leaves alone.
        let mut records = Cursor::live(&*self.inner.kv, name::null_range(place));
        let mut latest = None;
        while let Some(entry) = records.next().await? {
            let was_unreadable = NameRecord::decode(&entry.value)?.was_unreadable;
            latest = latest.max(was_unreadable.then_some(entry.revision));
        }
        Ok(latest)
    }
}
