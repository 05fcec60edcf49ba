//! Reads the next records of a bucket's scan and judges them. A page is all that a scan holds in memory.

use kv::{Direction, Entry, Key, KeyRange, Step, Versioned};
use lifecycle::{
    DueActions, LifecycleRules, NoncurrentAge, RuleCalendar, RuleTarget, VersionAction,
    VersionFacts,
};
use object_records::bucket::Versioning;
use object_records::lifecycle_scan::ScanPosition;
use object_records::upload::{self, Upload};
use object_records::version::{self, Version};
use object_records::{Kind, Record as _, Undecodable, object};
use types::{UnixMillis, UploadId};

use super::listed_object;
use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::versions::StoredVersion;

const PAGE_RECORDS: usize = 256;

/// The phases of a scan. Markers follow versions, so a marker goes in the same scan as the last version that it hides.
const PHASES: [RuleTarget; 4] = [
    RuleTarget::NoncurrentVersions,
    RuleTarget::CurrentObjects,
    RuleTarget::CurrentMarkers,
    RuleTarget::Uploads,
];

/// The rules of a bucket at one revision, and the time by which they judge.
pub(super) struct RuleJudge<'a> {
    pub(super) engine: &'a Engine,
    pub(super) bucket: BucketState,
    pub(super) rules: &'a LifecycleRules,
    pub(super) calendar: RuleCalendar,
    pub(super) now: UnixMillis,
}

/// The records of one step.
pub(super) struct ScanPage {
    pub(super) phase: usize,
    target: RuleTarget,
    pub(super) entries: Vec<Entry>,
    /// The first key after the page.
    pub(super) end: Key,
}

/// A record with due actions.
pub(super) struct DueRecord<'a> {
    /// Its index in the page.
    pub(super) index: usize,
    pub(super) key: String,
    pub(super) subject: DueSubject,
    pub(super) actions: DueActions<'a>,
}

pub(super) enum DueSubject {
    Version(Box<StoredVersion>),
    Upload(UploadId, Versioned),
}

/// The key of the last noncurrent version, and the number of its versions so far.
type VersionCount = Option<(String, usize)>;

impl<'a> RuleJudge<'a> {
    /// The next page at or after `position`, within one prefix; `None` at the end of the scan.
    pub(super) async fn read_page(
        &self,
        position: &ScanPosition,
    ) -> Result<Option<ScanPage>, Failure> {
        let Some((phase, target, range)) = self.next_range(position) else { return Ok(None) };
        let page = self.engine.inner.kv.scan(&range, PAGE_RECORDS, Direction::Forward).await?;
        let rest = page.rest_of(&range, Direction::Forward);
        let end = rest.as_ref().map_or(range.end(), KeyRange::start).clone();
        Ok(Some(ScanPage { phase, target, entries: page.entries, end }))
    }

    fn next_range(&self, position: &ScanPosition) -> Option<(usize, RuleTarget, KeyRange)> {
        let home = self.bucket.home;
        let mut from = Key::new(position.from.clone()).ok();
        for (phase, target) in PHASES.into_iter().enumerate().skip(position.phase) {
            let range_of = match target {
                RuleTarget::CurrentObjects => object::range,
                RuleTarget::Uploads => upload::range,
                _ if self.bucket.flags.versioning == Versioning::Off => {
                    from = None;
                    continue;
                }
                RuleTarget::NoncurrentVersions => version::noncurrent_range,
                RuleTarget::CurrentMarkers => version::marker_range,
            };
            let prefixes = self.rules.prefixes(target);
            let mut ranges = prefixes.into_iter().map(|prefix| range_of(home, prefix));
            let rest = match from.take() {
                Some(from) => ranges.find_map(|range| range.starting_at(from.clone())),
                None => ranges.next(),
            };
            if let Some(rest) = rest {
                return Some((phase, target, rest));
            }
        }
        None
    }

    /// The records of `page` that have due actions, and an error for each that is damaged.
    pub(super) async fn judge_page(
        &self,
        page: &ScanPage,
    ) -> Result<Vec<Result<DueRecord<'a>, Undecodable>>, Failure> {
        let mut count = match (page.target, page.entries.first()) {
            (RuleTarget::NoncurrentVersions, Some(first)) => self.count_newer(&first.key).await?,
            _ => None,
        };
        let judged = page.entries.iter().enumerate().map(|(index, entry)| match page.target {
            RuleTarget::Uploads => self.judge_upload(index, entry),
            target => self.judge_version(index, entry, target, &mut count),
        });
        Ok(judged.filter(|due| !due.as_ref().is_ok_and(|due| due.actions.is_empty())).collect())
    }

    /// Counts the versions before `first` afresh: a client may have deleted some since the previous page.
    async fn count_newer(&self, first: &Key) -> Result<VersionCount, Failure> {
        let Some((_, key, _)) = version::parse_key(first.as_bytes(), Kind::Noncurrent) else {
            return Ok(None);
        };
        let (enough, mut count) = (self.rules.most_spared(&key), 0);
        let all = version::noncurrent_range_of_key(self.bucket.home, &key);
        if let Some(newer) = all.ending_before(first.clone()).filter(|_| enough > 0) {
            let mut visit = |_: &[u8], _: &[u8], _| {
                count += 1;
                if count < enough { Step::Next } else { Step::Stop }
            };
            self.engine.inner.kv.snapshot().await?.visit(&newer, &mut visit).await?;
        }
        Ok(Some((key, count)))
    }

    fn judge_version(
        &self,
        index: usize,
        entry: &Entry,
        target: RuleTarget,
        count: &mut VersionCount,
    ) -> Result<DueRecord<'a>, Undecodable> {
        let (Self { rules, calendar, now, .. }, bytes) = (self, entry.key.as_bytes());
        let is_head = target != RuleTarget::NoncurrentVersions;
        let key = if is_head {
            let parsed = object::parse_key(bytes).or_else(|| version::parse_marker_key(bytes));
            parsed.map(|(_, key)| key.to_owned())
        } else {
            version::parse_key(bytes, Kind::Noncurrent).map(|(_, key, _)| key)
        };
        let (key, version) =
            (key.ok_or(Undecodable(Version::NAME))?, Version::decode(&entry.value)?);
        let (written, tags) = (version.last_modified(), &Default::default());
        let marker = VersionFacts { key: &key, written, len: 0, tags, class: None };
        let listed = version.object().map_or(marker, |object| listed_object(&key, object));
        let actions = match (is_head, &version) {
            (true, Version::Object(_)) => {
                let is_kept = self.bucket.flags.versioning != Versioning::Off;
                rules.decide_current(&listed, is_kept, *calendar, *now)
            }
            (true, Version::Marker(_)) => {
                expire_if(rules.expires_sole_marker(&listed, *calendar, *now))
            }
            (false, _) => {
                let since = version.lineage().noncurrent_since.ok_or(Undecodable(Version::NAME))?;
                let same = count.take().filter(|(counted, _)| *counted == key);
                let newer_versions = same.map_or(0, |(_, newer)| newer);
                *count = Some((key.clone(), newer_versions + 1));
                rules.decide_noncurrent(
                    &listed,
                    NoncurrentAge { since, newer_versions },
                    *calendar,
                    *now,
                )
            }
        };
        let stored = StoredVersion { version, revision: entry.revision, is_head };
        Ok(DueRecord { index, key, subject: DueSubject::Version(Box::new(stored)), actions })
    }

    fn judge_upload(&self, index: usize, entry: &Entry) -> Result<DueRecord<'a>, Undecodable> {
        let (_, key, id) =
            upload::parse_key(entry.key.as_bytes()).ok_or(Undecodable(Upload::NAME))?;
        let abort = self.rules.abort(&key, Upload::decode(&entry.value)?.initiated, self.calendar);
        let actions = expire_if(abort.is_some_and(|abort| abort.at <= self.now));
        let read = Versioned { value: entry.value.clone(), revision: entry.revision };
        Ok(DueRecord { index, key, subject: DueSubject::Upload(id, read), actions })
    }
}

fn expire_if(is_due: bool) -> DueActions<'static> {
    Vec::from_iter(is_due.then_some(VersionAction::Expire))
}
