//! The versions of a key: its head, which is an object or a delete marker, and the noncurrent versions behind it.

use kv::{Entry, KvError};
use object_records::bucket::Versioning;
use object_records::counter::Counter;
use object_records::name::{self, NameRecord};
use object_records::object::{self, Object};
use object_records::usage::StoredAs;
use object_records::version::{self, Version, VersionName, VersionNaming};
use object_records::{Home, Kind, Place, Record as _};
use types::{BucketId, VersionId};

use super::{Around, Checker, Found, ProblemKind, Subject, keys};

/// The key whose noncurrent versions the check is visiting.
pub(super) struct VersionChain {
    bucket: BucketId,
    key: String,
    head: Found<Version>,
    /// Set once the head or a visited version is the null version.
    has_null: bool,
}

impl<'a> Checker<'a> {
    pub(super) async fn current(
        &mut self,
        entry: &Entry,
        here: &Around<'a>,
    ) -> Result<(), KvError> {
        self.counts.objects += 1;
        let parsed = object::parse_key(entry.key.as_bytes());
        let Some(place) = parsed.and_then(|(bucket, key)| keys::place(here.token, bucket, key))
        else {
            self.key_problem(entry);
            return Ok(());
        };
        let bucket = place.home.bucket();
        self.tally(bucket).count(Counter::Objects, 1);
        let Ok(record) = Object::decode(&entry.value) else {
            self.tally(bucket).mark_uncertain(&[Counter::Bytes]);
            self.undecodable("object", Some(self.subject(bucket, place.key)), entry);
            return Ok(());
        };
        self.tally(bucket).count(Counter::Bytes, record.len);
        self.tally(bucket).usage.object(&record, StoredAs::Current);
        self.counts.object_bytes += record.len;
        self.object(place, &record).await?;
        self.head(place, &Version::Object(record));
        Ok(())
    }

    pub(super) async fn marker(&mut self, entry: &Entry, here: &Around<'a>) -> Result<(), KvError> {
        self.counts.markers += 1;
        let parsed = version::parse_marker_key(entry.key.as_bytes());
        let Some(place) = parsed.and_then(|(bucket, key)| keys::place(here.token, bucket, key))
        else {
            self.key_problem(entry);
            return Ok(());
        };
        let subject = self.subject(place.home.bucket(), place.key);
        self.tally(place.home.bucket()).count(Counter::Markers, 1);
        if self.reader.get(&place.current_key()).await?.is_some() {
            let message = "The key has both a current object and a current delete marker.";
            self.problem(ProblemKind::VersionHead, Some(subject.clone()), message);
        }
        match Version::decode(&entry.value) {
            Ok(marker @ Version::Marker(_)) => self.head(place, &marker),
            Ok(Version::Object(_)) | Err(_) => {
                self.undecodable("delete marker", Some(subject), entry)
            }
        }
        Ok(())
    }

    fn head(&mut self, place: Place<'_>, head: &Version) {
        let (bucket, lineage) = (place.home.bucket(), head.lineage());
        let is_off =
            self.tally(bucket).flags.is_some_and(|flags| flags.versioning == Versioning::Off);
        let message = match lineage.naming {
            VersionNaming::Unversioned if head.object().is_none() => {
                "The delete marker has no version."
            }
            VersionNaming::Null | VersionNaming::Id | VersionNaming::Foreign(_) if is_off => {
                "It is a version, but its bucket never had versioning."
            }
            _ if lineage.noncurrent_since.is_some() => {
                "It is current, but its record says noncurrent."
            }
            _ => return,
        };
        let subject = self.subject(bucket, place.key).with_version(lineage, head.id());
        self.problem(ProblemKind::VersionOrder, Some(subject), message);
    }

    pub(super) async fn noncurrent(
        &mut self,
        entry: &Entry,
        here: &mut Around<'a>,
    ) -> Result<(), KvError> {
        let parsed = version::parse_key(entry.key.as_bytes(), Kind::Noncurrent);
        let place = parsed
            .as_ref()
            .and_then(|(bucket, key, id)| Some((keys::place(here.token, *bucket, key)?, *id)));
        let Some((place, id)) = place else {
            self.key_problem(entry);
            return Ok(());
        };
        let bucket = place.home.bucket();
        let subject = self.subject(bucket, place.key);
        let Some(record) = Version::decode(&entry.value).ok().filter(|record| record.id() == id)
        else {
            let counters = [Counter::Noncurrent, Counter::NoncurrentBytes, Counter::Markers];
            self.tally(bucket).mark_uncertain(&counters);
            self.undecodable("noncurrent version", Some(subject), entry);
            return Ok(());
        };
        if let Some(object) = record.object() {
            self.counts.noncurrent += 1;
            self.counts.noncurrent_bytes += object.len;
            self.tally(bucket).count(Counter::Noncurrent, 1);
            self.tally(bucket).count(Counter::NoncurrentBytes, object.len);
            self.tally(bucket).usage.object(object, StoredAs::Noncurrent);
            self.object(place, object).await?;
        } else {
            self.counts.markers += 1;
            self.tally(bucket).count(Counter::Markers, 1);
        }
        let mut chain = match here.chain.take() {
            Some(chain) if chain.bucket == bucket && chain.key == place.key => chain,
            _ => self.begin_chain(place, &subject).await?,
        };
        if let Some((kind, message)) = chain.admit(&record) {
            self.problem(kind, Some(subject.with_version(record.lineage(), id)), message);
        }
        here.chain = Some(chain);
        Ok(())
    }

    async fn begin_chain(
        &mut self,
        place: Place<'_>,
        subject: &Subject,
    ) -> Result<VersionChain, KvError> {
        let head = match self.get::<Version>(&place.current_key()).await? {
            Found::Absent => self.get(&version::marker_key(place.home, place.key)).await?,
            found => found,
        };
        if let Found::Absent = head {
            let message =
                "The key has noncurrent versions, but no current object or delete marker.";
            self.problem(ProblemKind::VersionHead, Some(subject.clone()), message);
        }
        let has_null = matches!(&head, Found::Good(head) if head.name() == VersionName::Null);
        Ok(VersionChain { bucket: place.home.bucket(), key: place.key.to_owned(), head, has_null })
    }

    /// The name of a version that is not removed must lead to it.
    pub(super) async fn version_name(
        &mut self,
        entry: &Entry,
        here: &Around<'a>,
    ) -> Result<(), KvError> {
        let parsed = name::parse_key(entry.key.as_bytes());
        let Some(place) =
            parsed.as_ref().and_then(|(bucket, key)| keys::place(here.token, *bucket, key))
        else {
            self.key_problem(entry);
            return Ok(());
        };
        let subject = Some(self.subject(place.home.bucket(), place.key));
        let (name, id) = match NameRecord::decode(&entry.value) {
            Ok(NameRecord { removed: Some(_), .. }) => return Ok(()),
            Ok(NameRecord { name, id: Some(id), .. }) => (name, id),
            _ => {
                self.undecodable(NameRecord::NAME, subject, entry);
                return Ok(());
            }
        };
        for key in [place.current_key(), place.marker_key(), place.noncurrent_key(id)] {
            if matches!(self.get::<Version>(&key).await?, Found::Good(it) if it.id() == id && it.name() == name)
            {
                return Ok(());
            }
        }
        self.problem(
            ProblemKind::VersionOrder,
            subject,
            format!("The name {name} leads to no version."),
        );
        Ok(())
    }

    /// The object of this id: current, noncurrent or kept.
    pub(super) async fn object_by_id(
        &self,
        bucket: BucketId,
        key: &str,
        id: VersionId,
    ) -> Result<Found<Object>, KvError> {
        let Some(place) = keys::place(Home::of(bucket).token(), bucket, key) else {
            return Ok(Found::Absent);
        };
        let mut result = Found::Absent;
        for key in [place.current_key(), place.noncurrent_key(id), place.kept_key(id)] {
            match self.get::<Version>(&key).await? {
                Found::Good(Version::Object(object)) if object.version == id => {
                    return Ok(Found::Good(object));
                }
                Found::Bad => result = Found::Bad,
                Found::Good(_) | Found::Absent => {}
            }
        }
        Ok(result)
    }
}

impl VersionChain {
    /// Takes the next noncurrent version, and gives the first rule that it breaks.
    fn admit(&mut self, version: &Version) -> Option<(ProblemKind, &'static str)> {
        let (lineage, is_null) = (version.lineage(), version.name() == VersionName::Null);
        let is_second_null = is_null && std::mem::replace(&mut self.has_null, true);
        if lineage.noncurrent_since.is_none() {
            return Some((
                ProblemKind::VersionOrder,
                "It is noncurrent, but its record says current.",
            ));
        }
        if is_second_null {
            return Some((ProblemKind::VersionNull, "The key has two null versions."));
        }
        let Found::Good(head) = &self.head else { return None };
        if head.id() <= version.id() {
            return Some((
                ProblemKind::VersionOrder,
                "It is noncurrent, but not older than the current version.",
            ));
        }
        if head.lineage().naming == VersionNaming::Unversioned {
            return Some((
                ProblemKind::VersionOrder,
                "It lies behind an object that was written without versioning.",
            ));
        }
        match (is_null, head.lineage().null_version == Some(version.id())) {
            (true, false) => Some((
                ProblemKind::VersionNull,
                "The current version does not name this null version.",
            )),
            (false, true) => Some((
                ProblemKind::VersionNull,
                "The current version names it as the null version, which it is not.",
            )),
            _ => None,
        }
    }
}
