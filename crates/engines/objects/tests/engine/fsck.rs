//! Recounts a store at rest: every record against every other, by the same check that operators have.

use std::collections::BTreeMap;

use kv::{Batch, Key, KeyRange, Kv, Outcome, Step};
use object_check::Problem;
use object_records::garbage::Candidate;
use object_records::version::Version;
use object_records::*;
use types::{BatchId, BlobId, SessionId, StorageClass, Token, UnixMillis};

/// What there is.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Census {
    pub objects: usize,
    pub bytes: u64,
    pub noncurrent: usize,
    pub noncurrent_bytes: u64,
    pub markers: usize,
    pub blobs: usize,
    pub references: usize,
    pub uploads: usize,
    pub parts: usize,
    pub manifests: usize,
    /// Candidates filed, with how often each.
    pub garbage: BTreeMap<Candidate, usize>,
    pub repairs: Vec<(u8, BlobId)>,
}

/// Panics when something does not fit.
pub async fn check(store: &dyn Kv) -> Census {
    let mut problems: Vec<Problem> = Vec::new();
    let reader = store.snapshot().await.expect("a snapshot");
    let sessions = store.sessions().await.expect("the sessions");
    let mut report = |problem| problems.push(problem);
    let counts = object_check::check(&*reader, &sessions, None, &mut report).await;
    let counts = counts.expect("a check");
    assert_eq!(problems, [], "at rest");
    let mut census = Census {
        objects: counts.objects as usize,
        bytes: counts.object_bytes,
        noncurrent: counts.noncurrent as usize,
        noncurrent_bytes: counts.noncurrent_bytes,
        markers: counts.markers as usize,
        blobs: counts.blobs as usize,
        references: counts.references as usize,
        uploads: counts.uploads as usize,
        parts: counts.parts as usize,
        manifests: counts.manifests as usize,
        ..Census::default()
    };
    let mut visit = |key: &[u8], _: &[u8], _| {
        match kind_of(key) {
            Some((_, Kind::Garbage)) => {
                let (_, candidate) = garbage::parse_key(key).expect("a key");
                *census.garbage.entry(candidate).or_default() += 1;
            }
            Some((_, Kind::Repair)) => {
                census.repairs.push(repair::parse_key(key).expect("a key"));
            }
            _ => {}
        }
        Step::Next
    };
    reader.visit(&all_data(), &mut visit).await.expect("a visit");
    census
}

/// The versions of a key that only one bucket has, the newest first.
pub async fn versions_of(store: &dyn Kv, name: &str) -> Vec<Version> {
    let mut versions = Vec::new();
    let mut visit = |key: &[u8], value: &[u8], _| {
        let head = object::parse_key(key).or_else(|| version::parse_marker_key(key));
        if head.is_some_and(|(_, text)| text == name) {
            versions.insert(0, Version::decode(value).expect("a version"));
        } else if version::parse_key(key, Kind::Noncurrent).is_some_and(|(_, text, _)| text == name)
        {
            versions.push(Version::decode(value).expect("a version"));
        }
        Step::Next
    };
    let reader = store.snapshot().await.expect("a snapshot");
    reader.visit(&all_data(), &mut visit).await.expect("a visit");
    versions
}

pub async fn use_format_2(store: &dyn Kv) {
    use_format(store, 2).await;
}

/// Records the cluster's format, as the start of a new cluster does.
pub async fn use_format(store: &dyn Kv, format: u32) {
    let key = kv::control::VERSION.key(&[]).expect("a key");
    if store.get(&key).await.expect("a read").is_some() {
        return;
    }
    let session = SessionId::new(u64::MAX - 1);
    store.open_session(session, "founder", UnixMillis(0)).await.expect("a session");
    let mut batch = Batch::default();
    batch.put(key, format!(r#"{{"v":1,"uses":{format}}}"#));
    let outcome = store.commit(BatchId { session, sequence: 1 }, batch).await;
    assert!(matches!(outcome, Ok(Outcome::Committed(_))), "{outcome:?}");
    store.end_session(session).await.expect("ended");
}

/// A class that lies on the drives of `STANDARD`, and has counters of its own.
pub fn counted_class() -> StorageClass {
    StorageClass::new("REDUCED_REDUNDANCY").expect("a name")
}

fn all_data() -> KeyRange {
    let first = |token| Key::data(Token(token), &[]).expect("a key");
    KeyRange::new(first(0), first(u32::MAX).prefix_end()).expect("a range")
}
