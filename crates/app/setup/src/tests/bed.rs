//! A server without listeners, whose commits a test can watch and interrupt.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use api_events::EventsFace;
use api_s3::{FeedServices, S3Config, S3Limits, S3Server, WebsiteConfig};
use control::setup::{ApplySetup, SetupError, SetupReport};
use kv::interpose::{Interposed, Interposer};
use kv::lease::BatchIds;
use kv::memory::Memory;
use kv::{Batch, Kv, KvError, Outcome};
use outbound::{OutboundClient, OutboundOptions};
use placement::{Drive, DriveRole, DriveTier, Layout};
use runtime::disk::{RealDisk, SimDisk};
use runtime::{Runtime, Throttle};
use serde_json::Value;
use setup_file::{LoadedSetup, SecretSources};
use shards::{DRIVE_VERSION, Identity, Store, StoreOptions};
use tenancy::access_keys::AccessKeys;
use tenancy::metering::Growth;
use tenancy::{Credentials, Gate, Keychain};
use tokio::sync::{mpsc, oneshot, watch};
use types::{AccountId, BatchId, DriveId, NodeId, SessionId, limits};

use super::judge::Judge;
use crate::handles::SetupHandles;
use crate::history::digest_of;
use crate::service::{RunCause, RunEnd};
use crate::{ClusterSetup, OperatorFaces};

pub(super) const ROOT: &str = "111111111111";
pub(super) const OTHER: &str = "222222222222";
pub(super) const REGION: &str = "us-east-1";
const DRIVE_BYTES: u64 = 1 << 30;

/// Holds each commit's answer back until the test lets it go.
#[derive(Default)]
struct CommitWatch(parking_lot::Mutex<Option<mpsc::UnboundedSender<oneshot::Sender<()>>>>);

#[async_trait::async_trait]
impl Interposer for CommitWatch {
    async fn commit(&self, inner: &dyn Kv, id: BatchId, batch: Batch) -> Result<Outcome, KvError> {
        let outcome = inner.commit(id, batch).await;
        let (resume, resumed) = oneshot::channel();
        let is_watched = self.0.lock().as_ref().is_some_and(|test| test.send(resume).is_ok());
        if is_watched {
            let _ = resumed.await;
        }
        outcome
    }
}

struct NoUse;

#[async_trait::async_trait]
impl quotas::UseSource for NoUse {
    async fn used_by(&self, _: AccountId) -> Result<Growth, usage::UsageError> {
        Ok(Growth::default())
    }
}

/// The way in which a file is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RunMode {
    Apply,
    Prune,
    Start,
}

/// The fate of a run after one of its commits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RunFate {
    Continues,
    Killed,
}

pub(super) struct TestBed {
    pub(super) control: SetupHandles,
    pub(super) faces: OperatorFaces,
    pub(super) setup: ClusterSetup,
    pub(super) access_keys: AccessKeys,
    pub(super) judge: Judge,
    commits: Arc<CommitWatch>,
}

pub(super) fn account(number: &str) -> AccountId {
    number.parse().unwrap()
}

pub(super) fn loaded(file: &Value) -> LoadedSetup {
    let sources = SecretSources { dir: PathBuf::new(), variable: &|_| None };
    LoadedSetup::parse("file", file.to_string().as_bytes(), &sources).unwrap()
}

async fn start_objects(kv: Arc<dyn Kv>, runtime: Runtime) -> objects::Engine {
    let drive = DriveId::new(1);
    let node = NodeId::new(1);
    let disk = Arc::new(SimDisk::new(DRIVE_BYTES, 1));
    let cluster = "c".repeat(32);
    let identity = Identity { v: DRIVE_VERSION, cluster, drive, node, created_at_ms: 0 };
    Store::format(disk.clone(), Path::new("/drive"), &identity).unwrap();
    let options =
        StoreOptions { min_free_bytes: 0, segment_bytes: 64 << 10, ..StoreOptions::default() };
    let store = Store::open(disk, runtime.clone(), Path::new("/drive"), options).unwrap();
    let mut layout = Layout { groups: 64, ..Layout::empty() };
    layout.drives.push(Drive {
        id: drive,
        node,
        zone: String::new(),
        tier: DriveTier::Hot,
        capacity_bytes: DRIVE_BYTES,
        state: DriveRole::Active,
        path_hint: String::new(),
    });
    let config = objects::EngineConfig {
        kv,
        carrier: Arc::new(net::LocalTransport::new(HashMap::from([(drive, store)]))),
        layout,
        geometry: erasure::Geometry::default_for(1),
        throttle: Arc::new(Throttle::new(runtime.clock.clone(), 1.0)),
        runtime,
        region: REGION.to_owned(),
        label: "test".to_owned(),
        memory_budget_bytes: 256 << 20,
        cache_bytes: 1 << 20,
        keys: objects::KeySources::seeded(1),
        upkeep: objects::UpkeepOptions::default(),
    };
    objects::Engine::start(config).await.unwrap()
}

fn faces_of(
    control: &SetupHandles,
    keychain: &Keychain,
    outbound: &OutboundClient,
) -> OperatorFaces {
    let SetupHandles { gate, runtime, events, engine, .. } = control;
    let credentials = Credentials::default();
    let (_, stopped) = watch::channel(false);
    let queues =
        EventsFace::new(events.clone(), gate.clone(), credentials.clone(), stopped.clone());
    let tables = api_dynamodb::Service::new(api_dynamodb::Config {
        engine: control.tables.clone().unwrap(),
        backups: None,
        gate: gate.clone(),
        credentials: credentials.clone(),
        region: REGION.to_owned(),
        runtime: runtime.clone(),
        limits: api_dynamodb::Limits::default(),
    });
    let replication = replication::Replication {
        feeds: events.feeds.clone(),
        engine: engine.clone(),
        gate: gate.clone(),
        keychain: keychain.clone(),
        outbound: outbound.clone(),
    };
    let config = S3Config {
        engine: engine.clone(),
        gate: gate.clone(),
        credentials: credentials.clone(),
        region: REGION.to_owned(),
        any_region: false,
        dialect: None,
        domains: Vec::new(),
        signature_version_2: false,
        signature_version_2_headers: false,
        health: Arc::new(|| Box::pin(async { true })),
        may_stop: Arc::new(|| Box::pin(async { true })),
        trusted_proxies: Default::default(),
        runtime: runtime.clone(),
        bucket_logs: None,
        feeds: Some(FeedServices { events: events.clone(), replication, stopped }),
        functions: None,
        inventories: None,
        traffic: Arc::default(),
        limits: S3Limits::default(),
        website: WebsiteConfig::default(),
        other_faces: vec![Box::new(queues), Box::new(Arc::new(tables))],
    };
    let pipeline = S3Server::new(config).pipeline();
    OperatorFaces { pipeline, credentials, region: REGION.to_owned(), runtime: runtime.clone() }
}

impl TestBed {
    pub(super) async fn new() -> Self {
        let runtime = Runtime::real();
        let commits = Arc::new(CommitWatch::default());
        let kv: Arc<dyn Kv> = Interposed::new(Memory::sliced(), commits.clone());
        let session = SessionId::new(1);
        kv.open_session(session, "test", runtime.clock.now()).await.unwrap();
        let next = AtomicU64::new(1);
        let writer: BatchIds =
            Arc::new(move || BatchId { session, sequence: next.fetch_add(1, Ordering::Relaxed) });
        // The order must not need a format that release 0.4 lacks.
        let mut finalize = Batch::default();
        finalize.put(kv::control::VERSION.key(&[]).unwrap(), r#"{"v":1,"uses":4}"#);
        kv::commit_known(&*kv, writer(), finalize).await.unwrap();
        tenancy::account::ensure(&*kv, writer(), account(ROOT), runtime.clock.now()).await.unwrap();
        let keychain = Keychain::new(kv.clone(), runtime.clone(), writer.clone());
        assert!(keychain.adopt(objects::KeySources::seeded(1).keyring.unwrap()).await.unwrap());
        let access_keys = AccessKeys::new(
            kv.clone(),
            runtime.clone(),
            writer.clone(),
            keychain.clone(),
            Credentials::default(),
        );
        let gate = Gate::new(kv.clone());
        let outbound =
            OutboundClient::new(&OutboundOptions::default(), &RealDisk, runtime.clock.clone())
                .unwrap();
        let feeds = feed::FeedStore {
            kv: kv.clone(),
            writer: writer.clone(),
            runtime: runtime.clone(),
            tuning: feed::FeedTuning::STANDARD,
        };
        let tables = tables::engine::EngineConfig {
            kv: kv.clone(),
            runtime: runtime.clone(),
            writer: writer.clone(),
            keychain: keychain.clone(),
        };
        let judge = Judge::new(kv.clone(), tables::engine::Engine::new(tables.clone()));
        let control = SetupHandles {
            iam: iam::Iam::new(
                kv.clone(),
                runtime.clone(),
                writer.clone(),
                gate.clone(),
                access_keys.clone(),
            ),
            engine: start_objects(kv.clone(), runtime.clone()).await,
            tables: Some(tables::engine::Engine::new(tables)),
            events: events::Events::new(feeds, REGION, keychain.clone(), &outbound),
            quotas: quotas::TenantQuotas::new(kv.clone(), runtime.clone(), writer.clone(), NoUse),
            cluster_id: "c".repeat(32),
            root_account: account(ROOT),
            batch_max_ops: limits::KV_BATCH_MAX_OPS,
            kv,
            runtime,
            writer,
            gate,
        };
        let faces = faces_of(&control, &keychain, &outbound);
        let setup = ClusterSetup::new(faces_of(&control, &keychain, &outbound));
        Self { control, faces, setup, access_keys, judge, commits }
    }

    pub(super) async fn with(file: &Value, mode: RunMode) -> Self {
        let bed = Self::new().await;
        bed.run(file, mode).await.unwrap();
        bed
    }

    pub(super) async fn run(&self, file: &Value, mode: RunMode) -> Result<SetupReport, SetupError> {
        let setup = loaded(file);
        if mode != RunMode::Start {
            let request = ApplySetup { setup, dry_run: false, prune: mode == RunMode::Prune };
            return self.setup.apply_file(&self.control, &request).await;
        }
        let digest = digest_of(&self.control, &setup.file).await.unwrap();
        match self.setup.run(&self.control, &setup, &digest, RunCause::Start).await? {
            RunEnd::Applied(report) => Ok(report),
            RunEnd::Skipped(_) => Ok(SetupReport::default()),
        }
    }

    /// The lines of a dry run.
    pub(super) async fn differences(&self, file: &Value) -> Result<Vec<String>, SetupError> {
        let request = ApplySetup { setup: loaded(file), dry_run: true, prune: false };
        let report = self.setup.apply_file(&self.control, &request).await?;
        Ok(report.changes.iter().map(ToString::to_string).collect())
    }

    /// Calls `after_commit` while the run still waits for the answer to each commit. Returns whether the run has ended.
    pub(super) async fn run_watched(
        &self,
        file: &Value,
        mode: RunMode,
        mut after_commit: impl AsyncFnMut() -> RunFate,
    ) -> bool {
        let (sender, mut commits) = mpsc::unbounded_channel();
        *self.commits.0.lock() = Some(sender);
        let mut run = Box::pin(self.run(file, mode));
        loop {
            let resume = tokio::select! {
                report = &mut run => return report.map(|_| true).unwrap(),
                resume = commits.recv() => resume.unwrap(),
            };
            if after_commit().await == RunFate::Killed {
                return false;
            }
            resume.send(()).unwrap();
        }
    }
}
