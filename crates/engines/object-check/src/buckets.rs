//! Buckets, their counters and their settings.

use bucket_rules::{NotificationRules, ReplicationRules};
use bucket_web::{CorsRules, WebsiteRules};
use kv::{Entry, KvError, control};
use lifecycle::LifecycleRules;
use object_records::bucket::{self, Bucket, BucketFlags, Versioning};
use object_records::bucket_tags::BucketTags;
use object_records::counter::{self, Counter};
use object_records::documents::SettingDocuments;
use object_records::logging::BucketLogging;
use object_records::seal::BucketEncryption;
use object_records::setting::{self, BucketSetting};
use object_records::snapshot::{self, SnapshotList};
use object_records::usage::UsageCounter;
use object_records::{Home, Kind, Record};
use types::{BucketId, Token};

use super::usage::UsageTally;
use super::{Checker, ProblemKind};

/// The findings about one bucket so far.
#[derive(Default)]
pub(super) struct BucketTally {
    exists: bool,
    /// `None` if the bucket's record is absent or does not decode.
    pub(super) flags: Option<BucketFlags>,
    /// Set if the bucket exists and has no record of bucket keys.
    pub(super) lacks_keys: bool,
    pub(super) usage: UsageTally,
    stored: [i64; Counter::ALL.len()],
    counted: [i64; Counter::ALL.len()],
    /// Counters whose true value is unknown, because a record does not decode.
    uncertain: [bool; Counter::ALL.len()],
}

impl BucketTally {
    pub(super) fn count(&mut self, which: Counter, amount: u64) {
        let counted = &mut self.counted[which as usize];
        *counted = counted.saturating_add_unsigned(amount);
    }

    pub(super) fn mark_uncertain(&mut self, counters: &[Counter]) {
        self.usage.is_uncertain = true;
        counters.iter().for_each(|which| self.uncertain[*which as usize] = true);
    }
}

impl Checker<'_> {
    pub(super) async fn bucket(&mut self, entry: &Entry, token: Token) -> Result<(), KvError> {
        self.counts.buckets += 1;
        let id = bucket::parse_key(entry.key.as_bytes());
        let Some(id) = id.filter(|id| Home::of(*id).token() == token) else {
            self.key_problem(entry);
            return Ok(());
        };
        let record = Bucket::decode(&entry.value).ok();
        let keys = self.reader.get(&control::BUCKET_KEYS.key(&[&id])?).await?;
        let tally = self.buckets.entry(id).or_default();
        tally.lacks_keys = keys.is_none();
        (tally.exists, tally.flags) = (true, record.as_ref().map(|record| record.flags));
        let Some(Bucket { name, flags, .. }) = record else {
            self.undecodable("bucket", None, entry);
            return Ok(());
        };
        if self.names.get(&id).is_none_or(|listed| *listed != name.as_str()) {
            let message = format!(
                "Bucket {name} ({id}) is not what the directory of names has under its name."
            );
            self.problem(ProblemKind::Directory, None, message);
        }
        if flags.has_lock && flags.versioning != Versioning::Enabled {
            let message =
                format!("Bucket {name} has object lock, but its versioning is not enabled.");
            self.problem(ProblemKind::Setting, None, message);
        }
        if flags.is_filling && self.reader.get(&snapshot::work_key(id)).await?.is_none() {
            let message = format!("Bucket {name} is an unfinished fork, and nothing fills it.");
            self.problem(ProblemKind::Setting, None, message);
        }
        let mut has_rules = flags.settings.contains(BucketSetting::Notification);
        if flags.settings.contains(BucketSetting::Replication) {
            let key = setting::key(Home::of(id), BucketSetting::Replication);
            let found = self.reader.get(&key).await?;
            let rules = found.and_then(|it| ReplicationRules::decode(&it.value).ok());
            // A feed ends with its last enabled rule.
            has_rules |= rules.is_none_or(|it| it.rules.iter().any(|rule| rule.is_enabled));
        }
        let lacks_feed =
            flags.has_feed && self.reader.get(&control::FEED.key(&[&id])?).await?.is_none();
        if lacks_feed || (has_rules && !flags.has_feed) {
            let message = format!("Bucket {name} has no feed for its events or its replication.");
            self.problem(ProblemKind::Setting, None, message);
        }
        for which in BucketSetting::ALL.into_iter().filter(|which| flags.settings.contains(*which))
        {
            if self.reader.get(&setting::key(Home::of(id), which)).await?.is_none() {
                let message =
                    format!("Bucket {name} lists the setting {which:?}, which has no record.");
                self.problem(ProblemKind::Setting, None, message);
            }
        }
        Ok(())
    }

    pub(super) fn counter(&mut self, entry: &Entry, token: Token) {
        let parsed = UsageCounter::parse_key(entry.key.as_bytes());
        if let Some((id, which)) = parsed.filter(|(id, _)| Home::of(*id).token() == token) {
            let Some(count) = kv::decode_counter(&entry.value) else {
                return self.undecodable("counter", None, entry);
            };
            self.tally(id).usage.stored.insert(which, count);
            return;
        }
        let parsed = counter::parse_key(entry.key.as_bytes());
        let Some((id, which)) = parsed.filter(|(id, _)| Home::of(*id).token() == token) else {
            return self.key_problem(entry);
        };
        match kv::decode_counter(&entry.value) {
            None => self.undecodable("counter", None, entry),
            Some(count) => self.tally(id).stored[which as usize] = count,
        }
    }

    pub(super) fn setting(&mut self, entry: &Entry, token: Token) {
        let Some((id, which)) = setting::parse_key(entry.key.as_bytes()) else {
            // A newer program may know more settings.
            *self.unknown.entry(Kind::Setting.byte()).or_default() += 1;
            return;
        };
        if Home::of(id).token() != token {
            return self.key_problem(entry);
        }
        if !decodes(which, &entry.value) {
            self.undecodable("setting", None, entry);
        }
        if self.tally(id).flags.is_some_and(|flags| !flags.settings.contains(which)) {
            let name = self.bucket_name(id);
            let message = format!(
                "Bucket {name} has a record of the setting {which:?}, but does not list it."
            );
            self.problem(ProblemKind::Setting, None, message);
        }
    }

    /// The tally of a bucket that a record names. Reports a missing bucket once.
    pub(super) fn tally(&mut self, id: BucketId) -> &mut BucketTally {
        if !self.buckets.contains_key(&id) {
            let message = format!("There is no bucket {id}, but there are records of it.");
            self.problem(ProblemKind::Bucket, None, message);
        }
        self.buckets.entry(id).or_default()
    }

    /// Compares the counters with the records, after all records were visited.
    pub(super) fn compare_counters(&mut self) {
        for (id, tally) in std::mem::take(&mut self.buckets) {
            let messages =
                tally.flags.map(|flags| tally.usage.problems(&self.bucket_name(id), flags));
            for message in messages.unwrap_or_default() {
                self.problem(ProblemKind::Counter, None, message);
            }
            for which in Counter::ALL {
                let at = which as usize;
                let (stored, counted) = (tally.stored[at], tally.counted[at]);
                if stored != counted && tally.exists && !tally.uncertain[at] {
                    let (what, name) = (describe(which), self.bucket_name(id));
                    let message = format!(
                        "The counter of {what} of bucket {name} says {stored}, and there are {counted}."
                    );
                    self.problem(ProblemKind::Counter, None, message);
                }
            }
        }
    }
}

fn decodes(which: BucketSetting, value: &[u8]) -> bool {
    match which {
        BucketSetting::Tags => BucketTags::decode(value).is_ok(),
        BucketSetting::Lifecycle => <LifecycleRules as Record>::decode(value).is_ok(),
        BucketSetting::Encryption => BucketEncryption::decode(value).is_ok(),
        BucketSetting::Cors => CorsRules::decode(value).is_ok(),
        BucketSetting::Website => WebsiteRules::decode(value).is_ok(),
        BucketSetting::Logging => BucketLogging::decode(value).is_ok(),
        BucketSetting::Notification => NotificationRules::decode(value).is_ok(),
        BucketSetting::Replication => ReplicationRules::decode(value).is_ok(),
        BucketSetting::Snapshots => SnapshotList::decode(value).is_ok(),
        BucketSetting::RequestPayment
        | BucketSetting::Accelerate
        | BucketSetting::Analytics
        | BucketSetting::Metrics
        | BucketSetting::IntelligentTiering => SettingDocuments::decode(value).is_ok(),
    }
}

fn describe(which: Counter) -> &'static str {
    match which {
        Counter::Objects => "objects",
        Counter::Bytes => "bytes",
        Counter::Noncurrent => "noncurrent versions",
        Counter::NoncurrentBytes => "noncurrent bytes",
        Counter::Markers => "delete markers",
    }
}
