//! Two engines with keys of their own, and a line between them.

use std::collections::BTreeMap;
use std::convert::identity;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures::FutureExt as _;
use keys::Keyring;
use kv::lease::BatchIds;
use kv::memory::Memory;
use kv::{Batch, Cursor, Key, KeyRange, Kv, control};
use parking_lot::Mutex;
use runtime::{Entropy, Runtime, SimEntropy};
use standby::{LinkError, PartCalls, PartMode, SendProgress, SiteLink, SitePart};
use tables::definition::KeyKind;
use tables::engine::site::LogTrimmer;
use tables::engine::{Description, Engine, EngineConfig, Selection};
use tables::settings::{Changes, IndexChange, Settings, View};
use tables::spec::{IndexSpec, KeyRole, ProjectionType, TableSpec};
use tables::{Failure, Item, ReadError, Value};
use tenancy::action::Action;
use tenancy::site::{SiteRecord, SiteRole};
use tenancy::{Authorized, Gate, Keychain, Principal, RequestContext, TableRef};
use types::{AccessKeyId, AccountId, BatchId, ClusterId, SessionId, TableName, UnixMillis};

use crate::TablesPart;

const STEPS_MAX: usize = 500;

#[derive(Clone, Copy, Debug)]
pub(super) enum Store {
    Plain,
    Sliced,
}

pub(super) struct Site {
    pub(super) kv: Arc<Memory>,
    pub(super) engine: Engine,
    pub(super) keychain: Keychain,
    pub(super) part: Arc<TablesPart>,
    pub(super) record: SiteRecord,
    pub(super) runtime: Runtime,
    keyring: Keyring,
    pub(super) writer: BatchIds,
}

pub(super) fn account() -> AccountId {
    AccountId::new(42).expect("an account")
}

/// A proof from a gate that knows no site, like that of a request which passed before the fence.
pub(super) fn may<A: Action<Resource = TableRef>>(table: &str) -> Authorized<A> {
    let name = TableName::new(table).expect("a name");
    let gate = Gate::new(Memory::new());
    let proof = gate.authorize(&root(), name, &RequestContext::default()).now_or_never();
    proof.expect("nothing waits").expect("allowed")
}

fn root() -> Principal {
    Principal::root(account(), AccessKeyId::new("KEY").expect("an id"))
}

pub(super) fn text(text: impl ToString) -> Value {
    Value::String(text.to_string())
}

pub(super) fn item<const N: usize>(attributes: [(&str, Value); N]) -> Item {
    attributes.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

pub(super) fn key(pk: impl ToString) -> Item {
    item([("pk", text(pk))])
}

pub(super) fn row(pk: impl ToString, n: u64) -> Item {
    item([("pk", text(pk)), ("n", Value::Number(n.into()))])
}

pub(super) fn spec() -> TableSpec {
    TableSpec {
        attributes: vec![("pk".to_owned(), KeyKind::String)],
        keys: vec![("pk".to_owned(), KeyRole::Partition)],
        ..TableSpec::default()
    }
}

/// Adds the global index `by_n`.
pub(super) fn new_index() -> Changes {
    let index = IndexSpec {
        name: "by_n".to_owned(),
        keys: vec![("n".to_owned(), KeyRole::Partition)],
        projection: Some(ProjectionType::All),
        attributes: None,
    };
    let attributes = vec![("n".to_owned(), KeyKind::Number)];
    Changes { index: Some(IndexChange::Add { index, attributes }), ..Changes::default() }
}

pub(super) fn no_index() -> Changes {
    Changes { index: Some(IndexChange::Remove("by_n".to_owned())), ..Changes::default() }
}

/// Items by their keys.
pub(super) type Rows = BTreeMap<String, Item>;

pub(super) fn rows(items: impl IntoIterator<Item = Item>) -> Rows {
    let named = |item: Item| match item.get("pk") {
        Some(Value::String(pk)) => (pk.clone(), item.clone()),
        other => panic!("{other:?} is no key"),
    };
    items.into_iter().map(named).collect()
}

impl Site {
    pub(super) async fn new(store: Store, seed: u64) -> Self {
        let kv = match store {
            Store::Plain => Memory::new(),
            Store::Sliced => Memory::sliced(),
        };
        let runtime = Runtime { entropy: Arc::new(SimEntropy::new(seed)), ..Runtime::real() };
        let session = SessionId::new(1);
        kv.open_session(session, "test", UnixMillis(0)).await.expect("opens");
        let sequence = AtomicU64::new(1);
        let writer: BatchIds = Arc::new(move || BatchId {
            session,
            sequence: sequence.fetch_add(1, Ordering::Relaxed),
        });
        let keyring = Keyring::random(&*runtime.entropy);
        let keychain = Keychain::new(kv.clone(), runtime.clone(), writer.clone());
        assert!(keychain.adopt(keyring.clone()).await.expect("answers"));
        let engine = Engine::new(EngineConfig {
            kv: kv.clone(),
            runtime: runtime.clone(),
            writer: writer.clone(),
            keychain: keychain.clone(),
        });
        let part = Arc::new(TablesPart::new(
            Some(engine.clone()),
            kv.clone(),
            runtime.clone(),
            writer.clone(),
        ));
        let record = SiteRecord {
            v: 1,
            pair: "01".to_owned(),
            other_url: "http://127.0.0.1:1".to_owned(),
            other_cluster: ClusterId::new(1),
            sealed_secret: String::new(),
            epoch: 1,
            copy: 1,
            keep_deleted_seconds: 3600,
            role: SiteRole::Primary,
        };
        let site = Self { kv, engine, keychain, part, record, runtime, keyring, writer };
        site.store(control::VERSION.key(&[]).expect("a key"), br#"{"v":1,"uses":4}"#.to_vec())
            .await;
        site
    }

    pub(super) async fn store(&self, key: Key, value: Vec<u8>) {
        let mut batch = Batch::default();
        batch.put(key, value);
        kv::commit_known(&*self.kv, (self.writer)(), batch).await.expect("commits");
    }

    pub(super) async fn enter(&mut self, mode: PartMode) {
        self.record.role = match mode {
            PartMode::Alone | PartMode::Leading => SiteRole::Primary,
            PartMode::Frozen => SiteRole::HandingOver,
            PartMode::Following => SiteRole::Standby,
        };
        let key = tenancy::site::key().expect("a key");
        self.store(key, control::encode(&self.record).expect("JSON")).await;
        self.part.set_mode(mode, &self.record).await.expect("the mode is set");
    }

    /// Forgets what the sender remembers, as a new leader does.
    pub(super) fn restart(&mut self) {
        let part = TablesPart::new(
            Some(self.engine.clone()),
            self.kv.clone(),
            self.runtime.clone(),
            self.writer.clone(),
        );
        self.part = Arc::new(part);
    }

    pub(super) async fn create(&self, table: &str, stream: Option<View>) {
        let spec = spec();
        let made = self.engine.create_table(may(table), &spec, Settings::default(), stream).await;
        made.expect("created");
    }

    pub(super) async fn put(&self, table: &str, item: Item) {
        self.engine.put_item(may(table), item, None).await.expect("stored");
    }

    pub(super) async fn describe(&self, table: &str) -> Description {
        self.engine.describe_table(may(table)).await.expect("described")
    }

    /// `None` if clients find no such table.
    pub(super) async fn rows(&self, table: &str) -> Option<Rows> {
        self.rows_of(table, None).await
    }

    pub(super) async fn rows_of(&self, table: &str, index: Option<&str>) -> Option<Rows> {
        let mut selection = Selection { index: index.map(str::to_owned), ..Selection::default() };
        let mut items = Vec::new();
        loop {
            let found = match self.engine.scan(may(table), None, &selection, identity).await {
                Err(ReadError::Failure(Failure::NoTable)) => return None,
                found => found.expect("scanned"),
            };
            items.extend(found.items);
            selection.after = found.last;
            if selection.after.is_none() {
                return Some(rows(items));
            }
        }
    }

    pub(super) async fn names(&self) -> Vec<String> {
        let gate = Gate::new(Memory::new());
        let proof = gate.authorize(&root(), account(), &RequestContext::default()).await;
        let listed = self.engine.list_tables(proof.expect("allowed"), None, 4000).await;
        listed.expect("listed").0.iter().map(ToString::to_string).collect()
    }

    /// Does all that the workers have to do.
    pub(super) async fn tend(&self) {
        while self.engine.tend_indexes().await.expect("tended") > 0 {}
        while self.rotate_once().await {}
        while self.engine.sweep().await.expect("swept") > 0 {}
        self.trim(usize::MAX).await;
    }

    /// One step of a rotation of keys, if one is under way.
    pub(super) async fn rotate_once(&self) -> bool {
        let rotations = self.keychain.rotations(None, 1).await.expect("read");
        let Some(rotation) = rotations.first() else { return false };
        self.engine.seal_anew(rotation).await.expect("sealed");
        true
    }

    pub(super) async fn trim(&self, max_bytes: usize) {
        let mut trimmer = LogTrimmer::new(self.engine.clone(), max_bytes);
        // It measures one step late.
        trimmer.step().await.expect("trimmed");
        while trimmer.step().await.expect("trimmed") > 0 {}
    }

    /// The data records of a kind.
    pub(super) async fn records(&self, kind: u8) -> Vec<kv::Entry> {
        let [_, data] = Key::spaces();
        let mut records = Cursor::live(&*self.kv, KeyRange::prefix(&data));
        let mut found = Vec::new();
        while let Some(entry) = records.next().await.expect("read") {
            found.extend(Some(entry).filter(|entry| entry.key.as_bytes()[5] == kind));
        }
        found
    }

    pub(super) async fn commits(&self) -> u64 {
        self.kv.status().await.expect("answers").commits
    }

    pub(super) async fn check(&self) {
        let snapshot = self.kv.snapshot().await.expect("a snapshot");
        let keyrings = std::slice::from_ref(&self.keyring);
        let mut problems = Vec::new();
        let mut report = |problem| problems.push(problem);
        tables::check::check(&*snapshot, keyrings, &self.runtime, &mut report).await.expect("read");
        assert_eq!(problems, Vec::new());
    }
}

pub(super) struct Pair {
    pub(super) primary: Site,
    pub(super) standby: Site,
    pub(super) weather: Arc<Weather>,
}

/// What happens to calls.
#[derive(Default)]
pub(super) struct Weather {
    /// Decides the fate of each call. Without it the line is healthy.
    pub(super) dice: Mutex<Option<SimEntropy>>,
    pub(super) calls: AtomicU64,
    /// Calls that arrive again later, at the site that they were sent to.
    late: Mutex<Vec<(Arc<TablesPart>, String, Bytes)>>,
}

struct Line {
    to: Arc<TablesPart>,
    record: SiteRecord,
    weather: Arc<Weather>,
}

#[async_trait::async_trait]
impl PartCalls for Line {
    async fn call(&self, _: &str, name: &str, body: Bytes) -> Result<Bytes, LinkError> {
        assert!(body.len() <= standby::BODY_BYTES_MAX);
        self.weather.calls.fetch_add(1, Ordering::Relaxed);
        let lost = || LinkError::Unreachable("lost".to_owned());
        let roll = self.weather.dice.lock().as_ref().map(|dice| dice.nonzero_u64() as usize);
        let answer = self.to.receive(&self.record, name, body.clone());
        let Some(roll) = roll else { return answer.await.map_err(LinkError::Part) };
        let late = {
            let mut late = self.weather.late.lock();
            let at = (roll >> 8) % 8;
            let arriving = (at < late.len()).then(|| late.swap_remove(at));
            late.push((self.to.clone(), name.to_owned(), body));
            arriving
        };
        if let Some((to, name, body)) = late {
            // The two calls run side by side.
            let (_, answer) = futures::join!(to.receive(&self.record, &name, body), answer);
            return answer.map_err(LinkError::Part);
        }
        match roll % 6 {
            0 => Err(lost()),
            1 => answer.await.map_err(LinkError::Part).and(Err(lost())),
            2 => {
                // The standby is killed. Each commit yields once.
                let mut answer = answer;
                for _ in 0..(roll >> 16) % 4 {
                    if futures::poll!(&mut answer).is_ready() {
                        break;
                    }
                }
                Err(lost())
            }
            _ => answer.await.map_err(LinkError::Part),
        }
    }
}

impl Pair {
    /// Two sites that are not paired yet.
    pub(super) async fn apart(stores: [Store; 2], seed: u64) -> Self {
        let primary = Site::new(stores[0], 2 * seed + 1).await;
        let standby = Site::new(stores[1], 2 * seed + 2).await;
        Self { primary, standby, weather: Arc::default() }
    }

    pub(super) async fn add(&mut self) {
        self.standby.enter(PartMode::Following).await;
        self.primary.enter(PartMode::Leading).await;
    }

    /// A pair whose first copy is complete.
    pub(super) async fn new(stores: [Store; 2]) -> Self {
        let mut pair = Self::apart(stores, 1).await;
        pair.add().await;
        pair.settle().await;
        pair
    }

    /// One step of the sender; `None` if the line has failed.
    pub(super) async fn step(&self) -> Option<SendProgress> {
        let record = self.standby.record.clone();
        let line = Line { to: self.standby.part.clone(), record, weather: self.weather.clone() };
        let link = SiteLink::new(Arc::new(line));
        match self.primary.part.send(&link, &self.primary.record).await {
            Err(error) if error.message.ends_with("lost") => None,
            sent => Some(sent.expect("sent")),
        }
    }

    /// Sends until the standby is said to have everything. Gives whether that took a fresh copy.
    pub(super) async fn settle(&self) -> bool {
        let began_at = self.primary.runtime.clock.monotonic();
        let mut has_copied = false;
        for _ in 0..STEPS_MAX {
            let Some(progress) = self.step().await else { continue };
            has_copied |= progress.copying.is_some();
            if progress.complete_at.is_some_and(|at| at >= began_at) {
                return has_copied;
            }
        }
        panic!("the standby does not catch up");
    }

    /// Settles, and lets the primary store the standby's position, which otherwise takes a second.
    pub(super) async fn confirm(&mut self) {
        self.settle().await;
        self.primary.restart();
        self.settle().await;
    }

    pub(super) async fn switch_over(&mut self) {
        self.primary.enter(PartMode::Frozen).await;
        self.settle().await;
        self.exchange().await;
    }

    /// Promotes the standby, and lets the former primary rejoin.
    pub(super) async fn fail_over(&mut self) {
        self.primary.enter(PartMode::Frozen).await;
        self.raise_copy();
        self.exchange().await;
    }

    pub(super) fn raise_copy(&mut self) {
        self.primary.record.copy += 1;
        self.standby.record.copy += 1;
    }

    async fn exchange(&mut self) {
        std::mem::swap(&mut self.primary, &mut self.standby);
        self.primary.record.epoch += 1;
        self.standby.record.epoch += 1;
        self.add().await;
    }

    /// Does the workers' jobs, and checks both stores.
    pub(super) async fn check(&self) {
        for site in [&self.primary, &self.standby] {
            site.check().await;
            site.tend().await;
            site.check().await;
        }
    }
}
