//! The changes that one batch makes to the counters of its bucket.

use std::collections::BTreeMap;

use kv::{Batch, Write};
use object_records::Home;
use object_records::counter::{self, Counter};
use object_records::object::Object;
use object_records::upload::Upload;
use object_records::usage::{StoredAs, UsageCounter};
use object_records::version::Version;
use tenancy::metering::Growth;
use types::StorageClass;

use crate::metadata::bucket_settings::BucketState;

/// Objects or parts, and their size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoredAmount {
    /// Their number.
    pub count: u64,
    /// The sum of their lengths.
    pub bytes: u64,
}

impl StoredAmount {
    pub(crate) fn one(bytes: u64) -> Self {
        Self { count: 1, bytes }
    }
}

/// In each method, `sign` is 1 for a record that the batch adds and -1 for one that it removes.
#[derive(Default)]
pub(crate) struct CounterChanges {
    basic: BTreeMap<(Home, Counter), i64>,
    usage: BTreeMap<(Home, UsageCounter), i64>,
    total_bytes: i64,
    total_objects: i64,
}

impl CounterChanges {
    pub(crate) fn version(&mut self, home: Home, version: &Version, is_head: bool, sign: i64) {
        match version {
            Version::Object(object) => self.object(home, object, is_head, sign),
            Version::Marker(_) => *self.basic.entry((home, Counter::Markers)).or_default() += sign,
        }
    }

    pub(crate) fn object(&mut self, home: Home, object: &Object, is_head: bool, sign: i64) {
        let (objects, bytes, form) = match is_head {
            true => (Counter::Objects, Counter::Bytes, StoredAs::Current),
            false => (Counter::Noncurrent, Counter::NoncurrentBytes, StoredAs::Noncurrent),
        };
        *self.basic.entry((home, objects)).or_default() += sign;
        *self.basic.entry((home, bytes)).or_default() += sign * object.len as i64;
        self.total_objects += sign;
        self.total_bytes += sign * object.len as i64;
        if object.snapshot.is_kept {
            self.add(home, UsageCounter::KeptObjects, sign);
            self.add(home, UsageCounter::KeptBytes, sign * object.len as i64);
        }
        if object.is_counted {
            self.add(home, UsageCounter::Classed, sign);
            self.class(home, &object.class, form, StoredAmount::one(object.len), sign);
        }
    }

    /// Counts an upload with all its `parts`.
    pub(crate) fn upload(&mut self, home: Home, upload: &Upload, parts: StoredAmount, sign: i64) {
        if upload.is_counted {
            self.add(home, UsageCounter::Uploads, sign);
            self.parts(home, upload, parts, sign);
        }
    }

    /// In a bucket that keeps totals, the caller has counted the upload before.
    pub(crate) fn parts(&mut self, home: Home, upload: &Upload, parts: StoredAmount, sign: i64) {
        self.total_bytes += sign * parts.bytes as i64;
        if upload.is_counted {
            self.class(home, &upload.class, StoredAs::Part, parts, sign);
        }
    }

    /// The net growth of the batch.
    pub(crate) fn growth(&self) -> Growth {
        Growth { bytes: self.total_bytes.max(0) as u64, objects: self.total_objects.max(0) as u64 }
    }

    /// Adds the changes to `batch`, which guards `bucket`.
    pub(crate) fn write(mut self, batch: &mut Batch, bucket: Option<BucketState>) {
        if let Some(bucket) = bucket.filter(|bucket| bucket.flags.has_totals) {
            self.add(bucket.home, UsageCounter::TotalBytes, self.total_bytes);
            self.add(bucket.home, UsageCounter::TotalObjects, self.total_objects);
        }
        for ((home, which), delta) in self.basic.into_iter().filter(|(_, delta)| *delta != 0) {
            batch.write(Write::Add(counter::key(home, which), delta));
        }
        for ((home, which), delta) in self.usage.into_iter().filter(|(_, delta)| *delta != 0) {
            batch.write(Write::Add(which.key(home), delta));
        }
    }

    pub(crate) fn add(&mut self, home: Home, which: UsageCounter, delta: i64) {
        *self.usage.entry((home, which)).or_default() += delta;
    }

    fn class(
        &mut self,
        home: Home,
        class: &StorageClass,
        form: StoredAs,
        amount: StoredAmount,
        sign: i64,
    ) {
        self.add(home, UsageCounter::Count(class.clone(), form), sign * amount.count as i64);
        self.add(home, UsageCounter::Bytes(class.clone(), form), sign * amount.bytes as i64);
    }
}
