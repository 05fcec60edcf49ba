//! Two sites in memory, each with its own keyring and root account, and a line that records its calls.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use events::Events;
use feed::{FeedStore, FeedTuning};
use iam::{Actor, EntityKind, EntityRef, EntitySpec, Iam, NewEntity};
use keys::Keyring;
use kv::engine::headroom::Headroom;
use kv::interpose::{Interposed, Interposer};
use kv::lease::BatchIds;
use kv::memory::Memory;
use kv::{Batch, BatchTooLarge, Key, Kv, KvError, Outcome, Write};
use outbound::{OutboundClient, OutboundOptions};
use parking_lot::Mutex;
use runtime::disk::RealDisk;
use runtime::{Runtime, SimClock, SimEntropy};
use serde_json::json;
use standby::{
    LinkError, OtherParts, PartCalls, PartError, PartMode, SendProgress, Shortfall, SiteLink,
    SitePart,
};
use tenancy::access_keys::{AccessKeys, NewKey};
use tenancy::account::{self, Tenant};
use tenancy::action::ListAllMyBuckets;
use tenancy::site::{self, SiteRecord};
use tenancy::{AccessKey, CredentialKind, Credentials, Gate, Keychain, RequestContext, Secret};
use types::{AccessKeyId, AccountId, BatchId, ClusterId, ErrorKind, SessionId, UnixMillis, limits};

use crate::{TenantsConfig, TenantsPart};

pub(super) const ALLOW_ALL: &str =
    r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*","Resource":"*"}]}"#;

/// Takes only the batches that etcd takes, and can be full.
pub(super) struct SmallStore {
    pub(super) room: Mutex<Headroom>,
    pub(super) commits: AtomicUsize,
}

#[async_trait::async_trait]
impl Interposer for SmallStore {
    async fn commit(&self, inner: &dyn Kv, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        let operations = batch.guards.len() + batch.writes.len();
        if operations > limits::SMALL_BATCH_MAX_OPS {
            return Err(BatchTooLarge::Operations(operations).into());
        }
        let room = *self.room.lock();
        room.check(&batch)?;
        self.commits.fetch_add(1, Ordering::Relaxed);
        inner.commit(id, batch).await
    }
}

/// Stands for the buckets and tables of a site.
#[derive(Default)]
pub(super) struct DataPart {
    /// The tenants that have something which only this site has, such as a backup, and which their clients find.
    pub(super) shown: Mutex<Vec<AccountId>>,
    pub(super) is_broken: AtomicBool,
}

#[async_trait::async_trait]
impl SitePart for DataPart {
    fn name(&self) -> &'static str {
        "data"
    }

    async fn set_mode(&self, _: PartMode, _: &SiteRecord) -> Result<(), PartError> {
        unreachable!("only the pair sets modes")
    }

    async fn send(&self, _: &SiteLink, _: &SiteRecord) -> Result<SendProgress, PartError> {
        unreachable!("only the pair sends")
    }

    async fn receive(&self, _: &SiteRecord, _: &str, _: Bytes) -> Result<Bytes, PartError> {
        unreachable!("only the pair calls")
    }

    async fn left_behind(&self) -> Result<Vec<Shortfall>, PartError> {
        Ok(Vec::new())
    }

    async fn contents(&self) -> Result<Vec<String>, PartError> {
        Ok(Vec::new())
    }

    async fn hide_leftovers(&self, _: &SiteRecord, account: AccountId) -> Result<(), PartError> {
        if self.is_broken.load(Ordering::Relaxed) {
            return Err(PartError::new(ErrorKind::Unavailable, "broken"));
        }
        self.shown.lock().retain(|owner| *owner != account);
        Ok(())
    }
}

pub(super) struct Site {
    number: u64,
    pub(super) store: Arc<SmallStore>,
    pub(super) clock: Arc<SimClock>,
    pub(super) part: TenantsPart,
    pub(super) data: Arc<DataPart>,
    pub(super) gate: Gate,
    pub(super) iam: Iam,
}

pub(super) fn now() -> RequestContext {
    RequestContext::at(UnixMillis(1))
}

pub(super) fn account(number: u64) -> AccountId {
    AccountId::new(number).unwrap()
}

pub(super) fn configured(root: u64, id: &str, secret: &str) -> AccessKey {
    AccessKey {
        account: account(root),
        id: AccessKeyId::new(id).unwrap(),
        secret: Secret::new(secret),
        kind: CredentialKind::Configured,
    }
}

pub(super) fn user(name: &str) -> EntityRef<'_> {
    EntityRef { kind: EntityKind::User, name }
}

impl Site {
    /// The cluster's id and its first root account have the number of the account of `root_key`.
    pub(super) async fn new(root_key: AccessKey) -> Arc<Self> {
        let first_root = root_key.account;
        let number = first_root.get();
        let clock = Arc::new(SimClock::default());
        let runtime = Runtime { clock: clock.clone(), entropy: Arc::new(SimEntropy::new(number)) };
        let store = Arc::new(SmallStore { room: Mutex::new(Headroom::Enough), commits: 0.into() });
        let kv: Arc<dyn Kv> = Interposed::new(Memory::sliced(), store.clone());
        let session = SessionId::new(1);
        kv.open_session(session, "test", UnixMillis(0)).await.unwrap();
        let sequence = AtomicU64::new(1);
        let writer: BatchIds = Arc::new(move || BatchId {
            session,
            sequence: sequence.fetch_add(1, Ordering::Relaxed),
        });
        let keychain = Keychain::new(kv.clone(), runtime.clone(), writer.clone());
        assert!(keychain.adopt(Keyring::random(&*runtime.entropy)).await.unwrap());
        account::ensure(&*kv, writer(), first_root, UnixMillis(0)).await.unwrap();
        let credentials = Credentials::new([root_key]);
        let access_keys = AccessKeys::new(
            kv.clone(),
            runtime.clone(),
            writer.clone(),
            keychain.clone(),
            credentials,
        );
        let outbound =
            OutboundClient::new(&OutboundOptions::default(), &RealDisk, clock.clone()).unwrap();
        let tuning = FeedTuning::STANDARD;
        let feeds =
            FeedStore { kv: kv.clone(), writer: writer.clone(), runtime: runtime.clone(), tuning };
        let events = Events::new(feeds, "us-east-1", keychain.clone(), &outbound);
        let gate = Gate::new(kv.clone());
        let iam = Iam::new(
            kv.clone(),
            runtime.clone(),
            writer.clone(),
            gate.clone(),
            access_keys.clone(),
        );
        let cluster = ClusterId::new(number.into());
        let data = Arc::new(DataPart::default());
        let config = TenantsConfig {
            kv,
            runtime,
            writer,
            keychain,
            access_keys,
            events,
            cluster,
            first_root,
            data_parts: vec![data.clone()],
        };
        let site = Self { number, store, clock, part: TenantsPart::new(config), data, gate, iam };
        site.put("/version", r#"{"v":1,"uses":4}"#).await;
        Arc::new(site)
    }

    pub(super) fn handles(&self) -> &TenantsConfig {
        &self.part.config
    }

    pub(super) fn kv(&self) -> &dyn Kv {
        &*self.part.config.kv
    }

    pub(super) async fn write(&self, write: Write) {
        let mut batch = Batch::default();
        batch.frees_room().write(write);
        assert!(self.handles().commit(batch).await.unwrap());
    }

    pub(super) async fn put(&self, path: &str, value: &str) {
        self.write(Write::Put(Key::control(path).unwrap(), value.to_owned().into())).await;
    }

    pub(super) async fn get(&self, path: &str) -> Option<String> {
        let found = self.kv().get(&Key::control(path).unwrap()).await.unwrap()?;
        Some(String::from_utf8(found.value.to_vec()).unwrap())
    }

    pub(super) async fn record(&self) -> SiteRecord {
        site::read(self.kv()).await.unwrap().unwrap().0
    }

    /// Only changes `/site`.
    pub(super) async fn set_role(&self, role: &str, other: &Self, epoch: u64) {
        let stored = site::read(self.kv()).await.unwrap();
        let copy = stored.map_or(1, |(site, _)| site.copy);
        let record = json!({
            "v": 1, "pair": "01", "other_url": format!("https://{}.example", other.number),
            "other_cluster": other.handles().cluster, "sealed_secret": "", "epoch": epoch, "copy": copy,
            "keep_deleted_seconds": 60, "role": role,
        });
        self.put("/site", &record.to_string()).await;
    }

    pub(super) async fn set_mode(&self, mode: PartMode) {
        self.part.set_mode(mode, &self.record().await).await.unwrap();
    }

    pub(super) async fn add_tenant(&self, tenant: &str) -> AccountId {
        let TenantsConfig { kv, runtime, writer, .. } = self.handles();
        account::create(&**kv, runtime, writer, &tenant.parse().unwrap()).await.unwrap().id
    }

    pub(super) async fn remove_tenant(&self, id: AccountId) {
        let TenantsConfig { kv, runtime, writer, .. } = self.handles();
        let has_keys = |_| async { Ok(false) };
        account::delete(&**kv, runtime, writer, &Tenant::Number(id), has_keys).await.unwrap();
    }

    pub(super) async fn tenants(&self) -> Vec<AccountId> {
        account::list(self.kv()).await.unwrap().iter().map(|tenant| tenant.id).collect()
    }

    /// Makes a user who may do everything, and returns its key.
    pub(super) async fn add_user(&self, tenant: AccountId, name: &str) -> NewKey {
        let actor = Actor::Operator(tenant);
        let new = NewEntity {
            name: name.to_owned(),
            path: "/".to_owned(),
            tags: Vec::new(),
            boundary: None,
            description: None,
            spec: EntitySpec::User,
        };
        self.iam.create(&actor, &new).await.unwrap();
        self.iam.put_inline(&actor, user(name), "all", ALLOW_ALL).await.unwrap();
        self.iam.create_key(&actor, Some(name), "").await.unwrap().1
    }

    /// Whether a client that signs with `key` may list its tenant's buckets here.
    pub(super) async fn admits(&self, key: &AccessKey) -> bool {
        let access_keys = &self.handles().access_keys;
        access_keys.load().await.unwrap();
        let Some(known) = access_keys.credentials().find(key.id.as_str()) else { return false };
        let principal = known.principal();
        known.secret.expose() == key.secret.expose()
            && self
                .gate
                .authorize::<ListAllMyBuckets>(&principal, key.account, &now())
                .await
                .is_ok()
    }

    pub(super) async fn assert_sound(&self) {
        let snapshot = self.kv().snapshot().await.unwrap();
        assert_eq!(iam::check::verify(&*snapshot).await.unwrap(), [""; 0]);
        let keyrings = [(*self.handles().keychain.keyring().unwrap()).clone()];
        assert!(events::check_queues(&*snapshot, &keyrings).await.unwrap().is_empty());
    }
}

pub(super) struct Line {
    to: Arc<Site>,
    pub(super) calls: Mutex<Vec<(String, Bytes)>>,
    /// At first the buckets and tables never lag.
    pub(super) others: Mutex<OtherParts>,
}

#[async_trait::async_trait]
impl PartCalls for Line {
    async fn call(&self, _: &str, name: &str, body: Bytes) -> Result<Bytes, LinkError> {
        self.calls.lock().push((name.to_owned(), body.clone()));
        self.to.part.receive(&self.to.record().await, name, body).await.map_err(LinkError::Part)
    }

    fn other_parts(&self, _: &str) -> OtherParts {
        *self.others.lock()
    }
}

pub(super) struct Pair {
    pub(super) primary: Arc<Site>,
    pub(super) standby: Arc<Site>,
    pub(super) line: Arc<Line>,
}

impl Pair {
    /// The root accounts are 1 and 2, with the keys `root-a` and `root-b`.
    pub(super) async fn new() -> Self {
        let primary = Site::new(configured(1, "root-a", "secret of a")).await;
        let standby = Site::new(configured(2, "root-b", "secret of b")).await;
        Self::of(primary, standby, 1).await
    }

    pub(super) async fn of(primary: Arc<Site>, standby: Arc<Site>, epoch: u64) -> Self {
        standby.set_role("standby", &primary, epoch).await;
        standby.set_mode(PartMode::Following).await;
        primary.set_role("primary", &standby, epoch).await;
        primary.set_mode(PartMode::Leading).await;
        let others = OtherParts { complete_at: Some(Duration::MAX), has_stale_data: false };
        let line =
            Arc::new(Line { to: standby.clone(), calls: Mutex::default(), others: others.into() });
        Self { primary, standby, line }
    }

    /// The standby is promoted, and the former primary follows it in a new copy.
    pub(super) async fn rejoin(&self) -> Self {
        for site in [&self.primary, &self.standby] {
            let mut record = site.record().await;
            record.copy += 1;
            site.put("/site", &serde_json::to_string(&record).unwrap()).await;
        }
        let epoch = self.primary.record().await.epoch + 1;
        Self::of(self.standby.clone(), self.primary.clone(), epoch).await
    }

    pub(super) async fn step(&self) -> SendProgress {
        let link = SiteLink::new(self.line.clone());
        self.primary.part.send(&link, &self.primary.record().await).await.unwrap()
    }

    /// Sends until a step has nothing more to do, and claims the present.
    pub(super) async fn settle(&self) -> SendProgress {
        for _ in 0..20 {
            let progress = self.step().await;
            let now = self.primary.handles().runtime.clock.monotonic();
            if !progress.has_more && progress.complete_at == Some(now) {
                return progress;
            }
        }
        panic!("the sender does not come to rest");
    }

    pub(super) async fn sync(&self) {
        assert_eq!(self.settle().await.missing, []);
        self.standby.assert_sound().await;
    }
}
