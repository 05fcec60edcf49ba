//! Versions and delete markers: random operations against a model, then paging and races.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use object_records::counter::{self, Counter};
use object_records::{Home, version};
use objects::*;
use parking_lot::Mutex;
use runtime::{Entropy as _, SimEntropy};
use tenancy::action::{ListBucket, VersionedAction};
use types::VersionId;

use crate::collect::{commit, ends_clean};
use crate::hooked::{Fate, hooked};
use crate::support::*;

/// Some are prefixes of others, and the zero byte is escaped in the keys of noncurrent versions.
const KEYS: [&str; 6] = ["a", "a\0", "a/x", "a/y", "a0", "b/"];

/// Key or common prefix; for a version also its name, whether it is the latest, and the length of an object.
type Row = (String, Option<(VersionName, bool, Option<u64>)>);

/// A marker has no body.
type ModelVersion = (VersionName, Option<Vec<u8>>);

/// The versions of each key, oldest first.
#[derive(Default)]
struct Model {
    state: Versioning,
    keys: BTreeMap<&'static str, Vec<ModelVersion>>,
}

impl Model {
    fn push(&mut self, key: &'static str, name: Option<VersionName>, body: Option<Vec<u8>>) {
        match (self.state, name) {
            (Versioning::Off, None) | (Versioning::Suspended, Some(VersionName::Null)) => {
                self.remove(key, VersionName::Null);
            }
            (Versioning::Enabled, Some(VersionName::Id(_))) => {
                assert_eq!(self.find(key, name), None)
            }
            other => panic!("a write answered {other:?}"),
        }
        self.keys.entry(key).or_default().push((name.unwrap_or(VersionName::Null), body));
    }

    fn remove(&mut self, key: &'static str, name: VersionName) -> DeleteOutcome {
        let versions = self.keys.entry(key).or_default();
        match versions.iter().position(|version| version.0 == name).map(|at| versions.remove(at).1)
        {
            None => DeleteOutcome::Absent,
            Some(None) => DeleteOutcome::MarkerRemoved,
            Some(Some(_)) => DeleteOutcome::Removed,
        }
    }

    fn delete(&mut self, key: &'static str, name: Option<VersionName>, outcome: DeleteOutcome) {
        match (name, outcome) {
            (None, DeleteOutcome::Marked(marker)) => self.push(key, Some(marker), None),
            _ => {
                assert!(name.is_some() || self.state == Versioning::Off, "{outcome:?}");
                assert_eq!(outcome, self.remove(key, name.unwrap_or(VersionName::Null)));
            }
        }
    }

    fn find(&self, key: &str, name: Option<VersionName>) -> Option<Option<Vec<u8>>> {
        let found =
            self.keys.get(key)?.iter().rfind(|version| name.is_none_or(|name| version.0 == name));
        found.map(|version| version.1.clone())
    }

    fn rows(&self, list: &ListRequest) -> Vec<Row> {
        let mut rows = Vec::new();
        for (key, versions) in &self.keys {
            let Some(rest) = key.strip_prefix(&list.prefix) else { continue };
            let end = list.delimiter.as_ref().and_then(|delimiter| rest.find(delimiter));
            for (age, (name, body)) in versions.iter().rev().enumerate() {
                let len = body.as_ref().map(|body| body.len() as u64);
                rows.push(match end {
                    Some(end) => (key[..=list.prefix.len() + end].to_owned(), None),
                    None => ((*key).to_owned(), Some((*name, age == 0, len))),
                });
            }
        }
        rows.dedup();
        rows.retain(|row| list.after.as_ref().is_none_or(|after| row.0 > *after));
        rows
    }

    /// In the order of [`Counter::ALL`].
    fn counters(&self) -> [i64; 5] {
        let mut counters = [0; 5];
        for (_, version) in self.rows(&ListRequest::default()) {
            let Some((_, is_latest, Some(len))) = version else {
                counters[4] += 1;
                continue;
            };
            let first = if is_latest { 0 } else { 2 };
            counters[first] += 1;
            counters[first + 1] += len as i64;
        }
        counters
    }
}

async fn finalize(world: &World) {
    let mut batch = kv::Batch::default();
    batch.put(kv::control::VERSION.key(&[]).expect("a key"), r#"{"v":1,"uses":2}"#);
    commit(world, batch).await;
}

async fn configure(world: &World, is_enabled: bool) {
    finalize(world).await;
    world
        .engine
        .put_versioning(world.on_bucket("first").await, is_enabled)
        .await
        .expect("a new state");
}

async fn home(world: &World) -> Home {
    Home::of(world.on_bucket::<ListBucket>("first").await.resource().id)
}

async fn proof<A: VersionedAction>(
    world: &World,
    key: &str,
    name: Option<VersionName>,
) -> VersionProof<A> {
    match name {
        None => VersionProof::Current(world.on(key).await),
        Some(name) => VersionProof::Named(world.on(key).await, name),
    }
}

async fn deletion(world: &World, key: &str, name: Option<VersionName>) -> DeleteRequest {
    DeleteRequest {
        proof: proof(world, key, name).await,
        conditions: DeleteConditions::default(),
        bypass: None,
        reader: None,
    }
}

pub async fn delete(world: &World, key: &str, name: Option<VersionName>) -> DeleteOutcome {
    world.engine.delete_object(deletion(world, key, name).await).await.expect("a delete")
}

#[tokio::test]
async fn a_condition_on_the_revision_tells_two_writes_of_equal_bytes_apart() {
    let world = World::new().await;
    let delete_at = async |revision| {
        let conditions = DeleteConditions { revision: Some(revision), ..Default::default() };
        let request = DeleteRequest { conditions, ..deletion(&world, "k", None).await };
        world.engine.delete_object(request).await.expect("a delete")
    };
    world.put("k", b"same").await;
    let first = world.head("k").await;
    world.put("k", b"same").await;
    assert_eq!(delete_at(first.revision).await, DeleteOutcome::Mismatch);
    let second = world.head("k").await;
    assert_eq!(second.etag, first.etag);
    assert_eq!(delete_at(second.revision).await, DeleteOutcome::Removed);
}

/// As [`Model::find`].
async fn find(world: &World, key: &str, name: Option<VersionName>) -> Option<Option<Vec<u8>>> {
    match world.engine.get_object(proof(world, key, name).await, GetRequest::default()).await {
        Ok(found) => Some(Some(read(found.body).await.expect("the body"))),
        Err(GetError::DeleteMarker { was_named, .. }) if was_named == name.is_some() => Some(None),
        Err(GetError::NoSuchKey) if name.is_none() => None,
        Err(GetError::NoSuchVersion(missing)) if name == Some(missing) => None,
        Err(error) => panic!("{error}"),
    }
}

async fn page(world: &World, request: &VersionsRequest) -> Result<VersionPage, Failure> {
    world.engine.list_versions(world.on_bucket("first").await, request.clone()).await
}

/// Follows all pages. With `deletes` it removes the versions of each page before it asks for the next one.
async fn rows(world: &World, list: ListRequest, deletes: bool) -> Vec<Row> {
    let (mut request, mut rows) = (VersionsRequest { list, after_version: None }, Vec::new());
    loop {
        let VersionPage { versions, prefixes, next } = page(world, &request).await.expect("a page");
        let count = versions.len() + prefixes.len();
        let (mut found, mut deletions): (Vec<Row>, _) =
            (prefixes.into_iter().map(|p| (p, None)).collect(), Vec::new());
        for listed in versions {
            let len = match &listed.entry {
                VersionEntry::Object(object) => Some(object.len),
                VersionEntry::Marker { .. } => None,
            };
            found.push((listed.key().to_owned(), Some((listed.name, listed.is_latest, len))));
            if deletes {
                deletions.push(deletion(world, listed.key(), Some(listed.name)).await);
            }
        }
        assert!(world.engine.delete_objects(deletions).await.iter().all(Result::is_ok));
        found.sort_by(|a, b| a.0.cmp(&b.0));
        rows.extend(found);
        let Some((key, name)) = next else { return rows };
        assert_eq!(count, request.list.max);
        (request.list.after, request.after_version) = (Some(key), name);
    }
}

struct RandomRun {
    world: World,
    model: Model,
    entropy: SimEntropy,
}

impl RandomRun {
    fn pick<T: Copy>(&self, choices: &[T]) -> T {
        choices[self.entropy.nonzero_u64() as usize % choices.len()]
    }

    /// The current version, or a name that may not exist.
    fn name(&self, key: &str) -> Option<VersionName> {
        let mut names =
            vec![None, None, Some(VersionName::Null), Some(VersionName::Id(VersionId::new(7)))];
        names.extend(self.model.keys.get(key).into_iter().flatten().map(|version| Some(version.0)));
        self.pick(&names)
    }

    async fn step(&mut self) {
        let (world, key) = (&self.world, self.pick(&KEYS));
        let body = bytes(self.pick(&[0, 1, SMALL, SMALL, 9000]), self.entropy.nonzero_u64());
        match self.entropy.nonzero_u64() % 12 {
            0..4 => self.model.push(key, world.put(key, &body).await.version, Some(body)),
            4 => {
                let upload = world.begin(key).await;
                let etag = world.part(key, upload, 1, &body).await.etag;
                let written = world.complete(key, upload, &[(1, &etag)]).await.expect("an object");
                self.model.push(key, written.version, Some(body));
            }
            5 | 6 => {
                let from = self.pick(&[key, self.pick(&KEYS)]);
                let name = self.name(from);
                let headers = CopyHeaders::Replace(ObjectHeaders::default());
                let request = CopyRequest { headers, ..crate::copies::plain() };
                let copied = world.engine.copy_object(
                    proof(world, from, name).await,
                    world.on(key).await,
                    request,
                );
                match (copied.await, self.model.find(from, name).flatten()) {
                    (Ok(written), Some(body)) => self.model.push(key, written.version, Some(body)),
                    (Err(CopyError::Source(_)), None) => {}
                    (copied, _) => panic!("{copied:?}"),
                }
            }
            7 => self.model.delete(key, None, delete(world, key, None).await),
            8..11 => {
                let name = self.name(key);
                self.model.delete(key, name, delete(world, key, name).await);
            }
            _ => self.delete_batch(key).await,
        }
        for name in [None, Some(VersionName::Null), self.name(key)] {
            assert_eq!(
                find(&self.world, key, name).await,
                self.model.find(key, name),
                "{key:?} {name:?}"
            );
        }
    }

    async fn delete_batch(&mut self, favourite: &'static str) {
        let keys = [favourite, favourite, self.pick(&KEYS), favourite];
        let mut targets = Vec::new();
        let mut requests = Vec::new();
        for target in keys.map(|key| (key, self.name(key))) {
            if !targets.contains(&target) {
                requests.push(deletion(&self.world, target.0, target.1).await);
                targets.push(target);
            }
        }
        let outcomes = self.world.engine.delete_objects(requests).await;
        for ((key, name), outcome) in targets.into_iter().zip(outcomes) {
            self.model.delete(key, name, outcome.expect("a delete"));
        }
    }

    async fn compare(&self) {
        let list = ListRequest {
            has_details: false,
            prefix: self.pick(&["", "", "a", "a/", "a\0"]).to_owned(),
            delimiter: self.pick(&[None, Some("/"), Some("\0")]).map(str::to_owned),
            after: self.pick(&[None, None, Some("a"), Some("a/x"), Some("a.")]).map(str::to_owned),
            max: self.pick(&[1, 2, 3, 1000]),
        };
        assert_eq!(
            rows(&self.world, list.clone(), false).await,
            self.model.rows(&list),
            "{list:?}"
        );
        let listed = self.world.list(ListRequest { max: 1000, ..Default::default() }).await.objects;
        let current = KEYS.into_iter().filter(|key| self.model.find(key, None).flatten().is_some());
        assert!(listed.iter().map(|object| object.key.as_str()).eq(current));
        let home = home(&self.world).await;
        let keys = Counter::ALL.map(|which| counter::key(home, which));
        let found = self.world.kv.multi_get(&keys).await.expect("the counters").into_iter();
        let values =
            found.map(|found| found.map_or(Some(0), |found| kv::decode_counter(&found.value)));
        assert_eq!(values.collect::<Vec<_>>(), self.model.counters().map(Some));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn random_operations_match_the_model() {
    for (seed, starts_sealed) in [(0, false), (1, true)] {
        let mut run = RandomRun {
            world: World::new().await,
            model: Model::default(),
            entropy: SimEntropy::new(seed),
        };
        if starts_sealed {
            finalize(&run.world).await;
            run.world.engine.require_format_2("the test").await.expect("format 2");
        }
        for step in 0..200 {
            if step >= 30 && step % 10 == 0 {
                let is_enabled = run.pick(&[true, true, false]);
                configure(&run.world, is_enabled).await;
                run.model.state =
                    if is_enabled { Versioning::Enabled } else { Versioning::Suspended };
            }
            run.step().await;
            run.compare().await;
        }
        let RandomRun { world, model, .. } = run;
        ends_clean(&world).await;
        for (key, versions) in &model.keys {
            for (name, body) in versions {
                assert_eq!(find(&world, key, Some(*name)).await.as_ref(), Some(body));
            }
        }
        let list = ListRequest { max: 1 + seed as usize, ..Default::default() };
        let names = |rows: Vec<Row>| {
            rows.into_iter().map(|(key, v)| (key, v.map(|v| v.0))).collect::<Vec<_>>()
        };
        assert_eq!(names(rows(&world, list.clone(), true).await), names(model.rows(&list)));
        world.engine.delete_bucket(world.on_bucket("first").await).await.expect("an empty bucket");
        ends_clean(&world).await;
        assert_eq!(world.records().await, []);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn versioning_needs_format_2() {
    let world = World::new().await;
    let refused = world.engine.put_versioning(world.on_bucket("first").await, true).await;
    assert!(matches!(refused, Err(VersioningError::Failure(Failure::NotFinalized(_)))));
    let state = world.engine.get_versioning(world.on_bucket("first").await).await;
    assert_eq!(state.expect("a state"), Versioning::Off);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listing_resumes_after_a_deleted_null_version() {
    let world = World::new().await;
    configure(&world, true).await;
    let older = world.put("k", b"1").await.version.expect("a name");
    configure(&world, false).await;
    world.put("k", b"2").await;
    configure(&world, true).await;
    let newer = world.put("k", b"3").await.version.expect("a name");
    let list = ListRequest { after: Some("k".to_owned()), max: 10, ..Default::default() };
    let request = VersionsRequest { list, after_version: Some(VersionName::Null) };
    for deleted in [None, Some(VersionName::Null), Some(newer)] {
        if deleted.is_some() {
            delete(&world, "k", deleted).await;
        }
        let versions = page(&world, &request).await.expect("a page").versions;
        assert_eq!(versions.iter().map(|listed| listed.name).collect::<Vec<_>>(), [older]);
    }
}

/// A record with a malformed key fails each listing that reaches it.
#[tokio::test(flavor = "multi_thread")]
async fn a_listing_passes_no_versions_outside_its_page() {
    let world = World::new().await;
    configure(&world, true).await;
    for key in ["dir/k", "dir/k", "dir/k", "dir/k", "z"] {
        world.put(key, b"x").await;
    }
    let mut batch = kv::Batch::default();
    batch.put(
        version::noncurrent_key(home(&world).await, "dir/k", VersionId::new(1)).successor(),
        "?",
    );
    commit(&world, batch).await;
    let ask = async |delimiter: Option<&str>, after: Option<&str>, max| {
        let (delimiter, after) = (delimiter.map(str::to_owned), after.map(str::to_owned));
        let list = ListRequest { delimiter, after, max, ..Default::default() };
        page(&world, &VersionsRequest { list, after_version: None })
            .await
            .map(|page| page.versions.len())
            .ok()
    };
    assert_eq!(ask(None, None, 10).await, None);
    assert_eq!(ask(None, None, 2).await, Some(2));
    assert_eq!(ask(Some("/"), None, 10).await, Some(1));
    assert_eq!(ask(None, Some("dir/k"), 10).await, Some(1));
}

/// Runs once, before the next commit.
type Intruder = Arc<Mutex<Option<BoxFuture<'static, ()>>>>;

async fn with_intruder() -> (Arc<World>, Intruder) {
    let intruder = Intruder::default();
    let slot = intruder.clone();
    let hook = move |_| {
        let waiting = futures::future::OptionFuture::from(slot.lock().take());
        waiting.map(|_| Fate::Go).boxed()
    };
    (Arc::new(World::over(|kv| hooked(kv, Box::new(hook))).await), intruder)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delete_keeps_the_object_once_versioning_is_enabled() {
    for is_batch in [false, true] {
        let (world, intruder) = with_intruder().await;
        world.put("k", b"kept").await;
        let other = world.clone();
        *intruder.lock() = Some(async move { configure(&other, true).await }.boxed());
        let outcome = match is_batch {
            true => world
                .engine
                .delete_objects(vec![deletion(&world, "k", None).await])
                .await
                .remove(0)
                .expect("a delete"),
            false => delete(&world, "k", None).await,
        };
        assert!(matches!(outcome, DeleteOutcome::Marked(_)));
        assert_eq!(find(&world, "k", Some(VersionName::Null)).await, Some(Some(b"kept".to_vec())));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_marker_keeps_a_bucket_that_is_being_removed() {
    let (world, intruder) = with_intruder().await;
    configure(&world, true).await;
    let other = world.clone();
    *intruder.lock() = Some(
        async move { assert_ne!(delete(&other, "k", None).await, DeleteOutcome::Absent) }.boxed(),
    );
    for _ in ["during the removal", "before it"] {
        let removed = world.engine.delete_bucket(world.on_bucket("first").await).await;
        assert!(matches!(removed, Err(DeleteBucketError::NotEmpty)));
    }
}
