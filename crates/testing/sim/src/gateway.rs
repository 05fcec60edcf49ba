//! A gateway: a real engine with its background workers, on a machine without drives. It may die in the middle of anything and
//! start again.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use erasure::Geometry;
use kv::interpose::Interposed;
use kv::memory::Memory;
use kv::{Kv as _, KvError};
use net::{Deadlines, LocalTransport, RemoteTransport, RouteTable, Routes, ShardTransport};
use objects::{Engine, EngineConfig, UpkeepOptions};
use parking_lot::Mutex;
use placement::Layout;
use runtime::{Progress, Runtime, SimEntropy, Throttle, Worker};
use tenancy::Gate;
use tokio::task::AbortHandle;
use types::{DriveId, NodeId, SessionId};

use crate::Weakness;
use crate::env::Env;
use crate::network::Network;
use crate::records::Wire;
use crate::time::MachineClock;

/// How long a drive may be away before its copies are made again elsewhere.
const OUT_AFTER: Duration = Duration::from_secs(30);
const MEMORY_BYTES: usize = 4 << 20;

/// What a gateway is made of.
pub(crate) struct Parts {
    pub(crate) env: Arc<Env>,
    pub(crate) network: Arc<Network>,
    pub(crate) store: Arc<Memory>,
    pub(crate) weakness: Weakness,
    /// Counts the batches of a store that cannot tell them apart.
    pub(crate) spare: Arc<AtomicU64>,
    /// Which machine has which drive.
    pub(crate) places: Vec<(DriveId, NodeId)>,
}

/// See the module.
pub(crate) struct Gateway {
    pub(crate) id: NodeId,
    pub(crate) wire: Arc<Wire>,
    pub(crate) clock: Arc<MachineClock>,
    /// Whether it works for all.
    pub(crate) on_duty: Arc<AtomicBool>,
    env: Arc<Env>,
    kv: Arc<Interposed>,
    carrier: Arc<Routes>,
    session: Mutex<Option<SessionId>>,
    life: Mutex<Option<Life>>,
}

#[derive(Clone)]
struct Life {
    engine: Engine,
    tasks: Arc<Mutex<Vec<AbortHandle>>>,
}

impl Gateway {
    /// One that does not run yet.
    pub(crate) fn new(parts: &Parts, id: NodeId) -> Self {
        let Parts { env, network, store, weakness, spare, places } = parts;
        let clock = MachineClock::new(env.time.clone());
        let deadlines = Deadlines {
            status: Duration::from_secs(1),
            ask: Duration::from_secs(3),
            transfer: Duration::from_secs(5),
            commit: Duration::from_secs(10),
            work: Duration::from_secs(10),
        };
        let to = |node: &NodeId| -> (NodeId, Arc<dyn ShardTransport>) {
            let link = network.link(id, *node);
            (*node, Arc::new(RemoteTransport::new(link, clock.clone(), deadlines)))
        };
        let carrier = Routes::new(Arc::new(LocalTransport::new(Default::default())));
        let nodes = places.iter().map(|(_, node)| to(node)).collect();
        carrier.replace(RouteTable { drives: places.iter().copied().collect(), nodes });
        let wire = Wire::new(env.clone(), store.clone(), *weakness, spare.clone());
        Self {
            id,
            kv: Interposed::new(store.clone(), wire.clone()),
            wire,
            clock,
            on_duty: Arc::default(),
            env: env.clone(),
            carrier: Arc::new(carrier),
            session: Mutex::default(),
            life: Mutex::default(),
        }
    }

    /// Starts, however long that takes: the sessions of former lives are ended first.
    pub(crate) async fn start(&self, layout: Layout, geometry: Geometry, with_workers: bool) {
        while self.end_sessions().await.is_err() {}
        let engine = loop {
            let config = self.config(layout.clone(), geometry);
            if let Ok(engine) = Engine::start(config).await {
                break engine;
            }
        };
        *self.session.lock() = Some(engine.session());
        let life = Life { engine: engine.clone(), tasks: Arc::default() };
        if with_workers {
            for worker in engine.workers() {
                let duty = (!worker.is_local()).then(|| self.on_duty.clone());
                let task = self.env.spawn(work(self.env.clone(), worker, duty));
                life.tasks.lock().push(task.abort_handle());
            }
        }
        self.env.note(format_args!("gateway {} runs: session {}", self.id, engine.session()));
        *self.life.lock() = Some(life);
    }

    async fn end_sessions(&self) -> Result<(), KvError> {
        for session in self.kv.sessions().await? {
            if session.label == self.label() && session.ended.is_none() {
                self.kv.end_session(session.id).await?;
            }
        }
        Ok(())
    }

    fn label(&self) -> String {
        format!("gateway {}", self.id)
    }

    fn config(&self, layout: Layout, geometry: Geometry) -> EngineConfig {
        let clock = self.clock.clone();
        let entropy = Arc::new(SimEntropy::new(self.env.dice.any()));
        EngineConfig {
            kv: self.kv.clone(),
            carrier: self.carrier.clone(),
            layout,
            geometry,
            runtime: Runtime { clock: clock.clone(), entropy },
            region: "us-east-1".to_owned(),
            label: self.label(),
            memory_budget_bytes: MEMORY_BYTES,
            cache_bytes: 0,
            throttle: Arc::new(Throttle::new(clock, 0.5).with_lanes(4)),
            keys: objects::KeySources::seeded(1),
            upkeep: UpkeepOptions {
                scrub_pass: Duration::from_secs(60),
                out_after: OUT_AFTER,
                ..Default::default()
            },
        }
    }

    /// Ends in the middle of whatever it does.
    pub(crate) fn crash(&self) {
        if let Some(life) = self.life.lock().take() {
            life.tasks.lock().drain(..).for_each(|task| task.abort());
            self.env.note(format_args!("gateway {} has died", self.id));
        }
    }

    /// Its engine, while it runs.
    pub(crate) fn engine(&self) -> Option<Engine> {
        self.life.lock().as_ref().map(|life| life.engine.clone())
    }

    /// The session of its last life.
    pub(crate) fn session(&self) -> Option<SessionId> {
        *self.session.lock()
    }

    /// Who decides what its clients may do.
    pub(crate) fn gate(&self) -> Gate {
        Gate::new(self.kv.clone())
    }

    /// Does something for a client; `None` when it dies over it, or the client gives up after `patience`.
    pub(crate) async fn serve<T: Send + 'static>(
        &self,
        patience: Duration,
        request: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let tasks = self.life.lock().as_ref()?.tasks.clone();
        let work = self.env.begin();
        let task = self.env.spawn(async move {
            let _work = work;
            request.await
        });
        {
            let mut tasks = tasks.lock();
            tasks.retain(|task| !task.is_finished());
            tasks.push(task.abort_handle());
        }
        let hangs_up = task.abort_handle();
        tokio::select! {
            biased;
            done = task => done.ok().flatten(),
            () = self.env.time.sleep(patience) => {
                hangs_up.abort();
                None
            }
        }
    }
}

/// Steps a worker for ever; one that works for all only while this gateway is on duty.
async fn work(env: Arc<Env>, mut worker: Box<dyn Worker>, duty: Option<Arc<AtomicBool>>) {
    loop {
        if duty.as_ref().is_some_and(|duty| !duty.load(Ordering::Relaxed)) {
            env.dawdle(Duration::from_secs(4)).await;
            continue;
        }
        let underway = env.begin();
        let stepped = worker.step().await;
        drop(underway);
        match stepped {
            Ok(Progress::More) => env.dawdle(Duration::from_millis(5)).await,
            Ok(Progress::Idle(rest)) => {
                env.time.sleep(rest).await;
                env.dawdle(Duration::from_secs(2)).await;
            }
            Err(error) => {
                env.note(format_args!("{}: {error}", worker.name()));
                env.dawdle(Duration::from_secs(4)).await;
            }
        }
    }
}
