//! The counters of format 3: by class, of uploads, and the totals of a quota.

use std::collections::{BTreeMap, BTreeSet};

use object_records::bucket::{BucketFlags, Counting};
use object_records::object::Object;
use object_records::upload::Upload;
use object_records::usage::{StoredAs, UsageCounter};
use types::StorageClass;

/// The stored and the true values of one bucket's counters.
#[derive(Default)]
pub(super) struct UsageTally {
    pub(super) stored: BTreeMap<UsageCounter, i64>,
    /// Set when a record does not decode, so that the true values are unknown.
    pub(super) is_uncertain: bool,
    counted: BTreeMap<UsageCounter, i64>,
    /// Objects and uploads that await the recount.
    uncounted: u64,
}

impl UsageTally {
    pub(super) fn object(&mut self, object: &Object, form: StoredAs) {
        self.add(UsageCounter::TotalObjects, 1);
        if object.snapshot.is_kept {
            self.add(UsageCounter::KeptObjects, 1);
            self.add(UsageCounter::KeptBytes, object.len);
        }
        if object.is_counted {
            self.add(UsageCounter::Classed, 1);
            self.in_class(&object.class, form, object.len);
        } else {
            self.add(UsageCounter::TotalBytes, object.len);
            self.uncounted += u64::from(object.class != StorageClass::STANDARD);
        }
    }

    pub(super) fn upload(&mut self, upload: &Upload) {
        if upload.is_counted {
            self.add(UsageCounter::Uploads, 1);
        } else {
            self.uncounted += 1;
        }
    }

    pub(super) fn in_class(&mut self, class: &StorageClass, form: StoredAs, len: u64) {
        self.add(UsageCounter::Count(class.clone(), form), 1);
        self.add(UsageCounter::Bytes(class.clone(), form), len);
        self.add(UsageCounter::TotalBytes, len);
    }

    /// One message for each disagreement in the bucket `name`.
    pub(super) fn problems(&self, name: &str, flags: BucketFlags) -> Vec<String> {
        let mut messages = Vec::new();
        if flags.counting == Counting::Complete && self.uncounted > 0 {
            let count = self.uncounted;
            messages.push(format!(
                "The counters of bucket {name} omit {count} of its objects and uploads."
            ));
        }
        let has_quota = flags.quota.bytes.or(flags.quota.objects).is_some();
        let all: BTreeSet<_> = self.stored.keys().chain(self.counted.keys()).collect();
        for which in all {
            let [stored, counted] =
                [&self.stored, &self.counted].map(|it| it.get(which).copied().unwrap_or(0));
            let is_total = matches!(which, UsageCounter::TotalBytes | UsageCounter::TotalObjects);
            if stored != counted && !self.is_uncertain && (has_quota || !is_total) {
                let what = describe(which);
                messages.push(format!(
                    "The counter of {what} of bucket {name} says {stored}, and there are {counted}."
                ));
            }
        }
        messages
    }

    fn add(&mut self, which: UsageCounter, amount: u64) {
        let counted = self.counted.entry(which).or_default();
        *counted = counted.saturating_add_unsigned(amount);
    }
}

fn describe(which: &UsageCounter) -> String {
    let plural = |form: &StoredAs| match form {
        StoredAs::Current => "objects",
        StoredAs::Noncurrent => "noncurrent versions",
        StoredAs::Part => "unfinished parts",
    };
    match which {
        UsageCounter::Uploads => "unfinished uploads".to_owned(),
        UsageCounter::Classed => "versions outside STANDARD".to_owned(),
        UsageCounter::TotalBytes => "bytes under the quota".to_owned(),
        UsageCounter::TotalObjects => "objects under the quota".to_owned(),
        UsageCounter::KeptObjects => "objects that snapshots keep".to_owned(),
        UsageCounter::KeptBytes => "bytes that snapshots keep".to_owned(),
        UsageCounter::Count(class, form) => format!("{class} {}", plural(form)),
        UsageCounter::Bytes(class, form) => format!("bytes in {class} {}", plural(form)),
    }
}
