//! The records of snapshots: former heads, and the deleted objects that they keep.

use kv::{Cursor, Entry, KvError};
use object_records::counter::Counter;
use object_records::object::Object;
use object_records::setting::{self, BucketSetting};
use object_records::snapshot::{self, FormerHead, SnapshotList};
use object_records::usage::StoredAs;
use object_records::{Kind, Record as _, version};

use super::{Around, Checker, Found, ProblemKind, keys};

impl<'a> Checker<'a> {
    /// A former head that a snapshot sees needs its version. Any other awaits its removal.
    pub(super) async fn former_head(
        &mut self,
        entry: &Entry,
        here: &Around<'a>,
    ) -> Result<(), KvError> {
        let parsed = snapshot::parse_former_key(entry.key.as_bytes());
        let place = parsed.as_ref().and_then(|(bucket, key)| keys::place(here.token, *bucket, key));
        let Some(place) = place else {
            self.key_problem(entry);
            return Ok(());
        };
        let bucket = place.home.bucket();
        let subject = Some(self.subject(bucket, place.key));
        let Ok(former) = FormerHead::decode(&entry.value) else {
            self.undecodable(FormerHead::NAME, subject, entry);
            return Ok(());
        };
        self.tally(bucket);
        let key = setting::key(place.home, BucketSetting::Snapshots);
        let message = match self.get::<SnapshotList>(&key).await? {
            Found::Bad => return Ok(()),
            Found::Good(list) if list.sees(&former) => {
                match self.object_by_id(bucket, place.key, former.version).await? {
                    Found::Absent => "A snapshot sees a version of it that is not there.",
                    Found::Bad | Found::Good(_) => return Ok(()),
                }
            }
            _ if self.reader.get(&snapshot::work_key(bucket)).await?.is_some() => return Ok(()),
            _ => "A deleted snapshot still keeps a version of it, and nothing will free that.",
        };
        self.problem(ProblemKind::VersionOrder, subject, message);
        Ok(())
    }

    pub(super) async fn kept(&mut self, entry: &Entry, here: &Around<'a>) -> Result<(), KvError> {
        let parsed = version::parse_key(entry.key.as_bytes(), Kind::Kept);
        let place = parsed
            .as_ref()
            .and_then(|(bucket, key, id)| Some((keys::place(here.token, *bucket, key)?, *id)));
        let Some((place, id)) = place else {
            self.key_problem(entry);
            return Ok(());
        };
        let bucket = place.home.bucket();
        let subject = Some(self.subject(bucket, place.key));
        let object = Object::decode(&entry.value).ok();
        let Some(object) = object.filter(|it| it.version == id && it.snapshot.is_kept) else {
            self.tally(bucket).mark_uncertain(&[Counter::Noncurrent, Counter::NoncurrentBytes]);
            self.undecodable("kept version", subject, entry);
            return Ok(());
        };
        self.counts.noncurrent += 1;
        self.counts.noncurrent_bytes += object.len;
        self.tally(bucket).count(Counter::Noncurrent, 1);
        self.tally(bucket).count(Counter::NoncurrentBytes, object.len);
        self.tally(bucket).usage.object(&object, StoredAs::Noncurrent);
        self.object(place, &object).await?;
        let range = snapshot::former_range_of_key(place.home, place.key);
        let mut formers = Cursor::new(self.reader, range);
        while let Some(former) = formers.next().await? {
            if FormerHead::decode(&former.value).is_ok_and(|it| it.version == id) {
                return Ok(());
            }
        }
        let message = "A deleted version of it is kept, but no snapshot names it.";
        self.problem(ProblemKind::VersionOrder, subject, message);
        Ok(())
    }
}
