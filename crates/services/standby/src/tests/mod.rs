//! Two sites with their workers, on stores in memory and a simulated clock. A part's data is one number.

mod rollbacks;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::HeaderMap;
use kv::lease::BatchIds;
use kv::memory::Memory;
use kv::{Batch, Kv};
use parking_lot::Mutex;
use runtime::{Clock, Runtime, SimClock, SimEntropy, Workers};
use tenancy::audit::{AuditEvent, AuditSink, ChangeEvent};
use tenancy::site::{SiteRecord, SiteRole};
use tenancy::{Gate, Keychain, Secret};
use types::{BatchId, ClusterId, ErrorKind, Revision, SessionId, UnixMillis};

use super::*;

const A: &str = "https://a.example";
const B: &str = "https://b.example";
const C: &str = "https://c.example";
const SLOW_CALL_SECONDS: u64 = 20;

struct NumberPart {
    clock: Arc<dyn Clock>,
    mode: Mutex<PartMode>,
    number: AtomicU64,
    /// The copy and the number that the standby has.
    sent: Mutex<Option<(u64, u64)>>,
    is_stuck: AtomicBool,
    missing: Mutex<Vec<Shortfall>>,
}

#[async_trait::async_trait]
impl SitePart for NumberPart {
    fn name(&self) -> &'static str {
        "numbers"
    }

    async fn set_mode(&self, mode: PartMode, _: &SiteRecord) -> Result<(), PartError> {
        *self.mode.lock() = mode;
        Ok(())
    }

    async fn send(&self, link: &SiteLink, site: &SiteRecord) -> Result<SendProgress, PartError> {
        if self.is_stuck.load(Ordering::SeqCst) {
            return Err(PartError::new(ErrorKind::Full, "no room"));
        }
        let complete_at = Some(self.clock.monotonic());
        let number = self.number.load(Ordering::SeqCst);
        if *self.sent.lock() != Some((site.copy, number)) {
            link.call_json::<()>(self.name(), "set", &number).await?;
            *self.sent.lock() = Some((site.copy, number));
        }
        Ok(SendProgress {
            complete_at,
            missing: self.missing.lock().clone(),
            ..SendProgress::default()
        })
    }

    async fn receive(&self, _: &SiteRecord, _: &str, body: Bytes) -> Result<Bytes, PartError> {
        assert_eq!(*self.mode.lock(), PartMode::Following);
        self.number.store(decode(&body)?, Ordering::SeqCst);
        encode(&())
    }

    async fn left_behind(&self) -> Result<Vec<Shortfall>, PartError> {
        Ok(Vec::new())
    }

    async fn contents(&self) -> Result<Vec<String>, PartError> {
        let is_used = self.number.load(Ordering::SeqCst) != 0;
        Ok(Vec::from_iter(is_used.then(|| "a number".to_owned())))
    }
}

/// Has no data, and notes what it learns of the other parts.
#[derive(Default)]
struct WatchingPart(Mutex<OtherParts>);

#[async_trait::async_trait]
impl SitePart for WatchingPart {
    fn name(&self) -> &'static str {
        "watching"
    }

    async fn set_mode(&self, _: PartMode, _: &SiteRecord) -> Result<(), PartError> {
        Ok(())
    }

    async fn send(&self, link: &SiteLink, _: &SiteRecord) -> Result<SendProgress, PartError> {
        *self.0.lock() = link.other_parts(self.name());
        Ok(SendProgress::default())
    }

    async fn receive(&self, _: &SiteRecord, _: &str, body: Bytes) -> Result<Bytes, PartError> {
        Ok(body)
    }

    async fn left_behind(&self) -> Result<Vec<Shortfall>, PartError> {
        Ok(Vec::new())
    }

    async fn contents(&self) -> Result<Vec<String>, PartError> {
        Ok(Vec::new())
    }
}

/// The running sites by address.
#[derive(Default)]
struct Network {
    sites: Mutex<BTreeMap<&'static str, LocalSite>>,
    is_cut: AtomicBool,
    loses_reply_to_offer: AtomicBool,
    /// A call with this body takes [`SLOW_CALL_SECONDS`] to arrive.
    slow_body: Mutex<Option<Bytes>>,
}

#[async_trait::async_trait]
impl SiteTransport for Network {
    async fn post(&self, url: &str, headers: HeaderMap, body: Bytes) -> Result<CallReply, String> {
        let (origin, path) = url.split_at(A.len());
        let site = self.sites.lock().get(origin).cloned();
        let site = site.filter(|_| !self.is_cut.load(Ordering::SeqCst)).ok_or("no route")?;
        if self.slow_body.lock().as_ref() == Some(&body) {
            site.sleep(Duration::from_secs(SLOW_CALL_SECONDS)).await;
        }
        let head = CallHead::parse(path, &headers).unwrap();
        Ok(match head.kind() {
            CallKind::Identify => site.identify(&head),
            CallKind::Offer => {
                let outcome = site.answer_offer(&head, body).await;
                if self.loses_reply_to_offer.swap(false, Ordering::SeqCst) {
                    return Err("the connection broke".to_owned());
                }
                head.reply(&SigningKey::new(b"root"), outcome)
            }
            CallKind::Paired => match site.verify(head).await {
                Ok(call) => call.reply(site.answer(&call, body).await),
                Err(error) => CallReply::unsigned(&error),
            },
        })
    }
}

#[derive(Default)]
struct AuditLog(Mutex<Vec<String>>);

impl AuditSink for AuditLog {
    fn record(&self, _: &AuditEvent<'_>) {}

    fn record_change(&self, change: &ChangeEvent<'_>) {
        self.0.lock().push(change.target.to_owned());
    }
}

#[derive(Clone)]
struct World {
    runtime: Runtime,
    network: Arc<Network>,
}

struct TestSite {
    world: World,
    url: &'static str,
    cluster: ClusterId,
    kv: Arc<dyn Kv>,
    writer: BatchIds,
    keychain: Keychain,
    part: Arc<NumberPart>,
    /// Those of the next start.
    parts: Vec<Arc<dyn SitePart>>,
    audit: Arc<AuditLog>,
    workers: Option<Arc<Workers>>,
}

fn simulate(test: impl AsyncFnOnce(World)) {
    let clock = Arc::new(SimClock::default());
    let runtime = Runtime { clock: clock.clone(), entropy: Arc::new(SimEntropy::new(1)) };
    let time = async {
        while clock.monotonic() < Duration::from_secs(600) {
            for _ in 0..8 {
                tokio::task::yield_now().await;
            }
            clock.advance(Duration::from_millis(20));
        }
    };
    let test = Box::pin(test(World { runtime, network: Arc::default() }));
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
        tokio::select! {
            () = test => {}
            () = time => panic!("the test has not ended in ten simulated minutes"),
        }
    });
}

impl World {
    async fn site(&self, url: &'static str) -> TestSite {
        let kv: Arc<dyn Kv> = Memory::new();
        let session = SessionId::new(1);
        kv.open_session(session, "test", UnixMillis(0)).await.unwrap();
        let sequence = AtomicU64::new(1);
        let writer: BatchIds = Arc::new(move || BatchId {
            session,
            sequence: sequence.fetch_add(1, Ordering::SeqCst),
        });
        let keychain = Keychain::new(kv.clone(), self.runtime.clone(), writer.clone());
        assert!(keychain.adopt(keys::Keyring::random(&*self.runtime.entropy)).await.unwrap());
        let part = Arc::new(NumberPart {
            clock: self.runtime.clock.clone(),
            mode: Mutex::new(PartMode::Alone),
            number: AtomicU64::new(0),
            sent: Mutex::default(),
            is_stuck: AtomicBool::new(false),
            missing: Mutex::default(),
        });
        let cluster = ClusterId::new(self.runtime.entropy.u128());
        let world = self.clone();
        let audit = Arc::default();
        let parts: Vec<Arc<dyn SitePart>> = vec![part.clone()];
        let mut site = TestSite {
            world,
            url,
            cluster,
            kv,
            writer,
            keychain,
            part,
            parts,
            audit,
            workers: None,
        };
        site.set_format(4).await;
        site.start().await;
        site
    }

    /// A primary with the number 1, and its standby.
    async fn pair(&self) -> [TestSite; 2] {
        let [a, b] = [self.site(A).await, self.site(B).await];
        assert!(a.write(1));
        a.add(B).await.unwrap();
        a.until(|view| view.loss_ms.is_some()).await;
        assert_eq!(b.number(), 1);
        [a, b]
    }

    fn cut(&self, is_cut: bool) {
        self.network.is_cut.store(is_cut, Ordering::SeqCst);
    }

    async fn pass(&self, seconds: u64) {
        self.runtime.clock.sleep(Duration::from_secs(seconds)).await;
    }
}

impl TestSite {
    async fn commit(&self, batch: Batch) {
        kv::commit_known(&*self.kv, (self.writer)(), batch).await.unwrap().unwrap();
    }

    async fn set_format(&self, uses: u32) {
        let mut batch = Batch::default();
        batch.put(kv::control::VERSION.key(&[]).unwrap(), format!(r#"{{"v":1,"uses":{uses}}}"#));
        self.commit(batch).await;
    }

    /// Sets the data back to `number`, as a restore does.
    async fn restore(&mut self, number: u64) {
        self.kill();
        let mut batch = Batch::default();
        let until_ms = self.world.runtime.clock.now();
        let span = feed::LostSpan { kept: Revision(1), from_ms: None, until_ms };
        feed::mark_restore(&*self.kv, &mut batch, span).await.unwrap();
        self.commit(batch).await;
        self.part.number.store(number, Ordering::SeqCst);
        self.start().await;
    }

    async fn start(&mut self) {
        let workers = Arc::new(Workers::new(self.world.runtime.clock.clone()));
        let woken = Arc::downgrade(&workers);
        let site = LocalSite::new(SiteConfig {
            kv: self.kv.clone(),
            runtime: self.world.runtime.clone(),
            writer: self.writer.clone(),
            keychain: self.keychain.clone(),
            gate: Gate::new(self.kv.clone()).audited_by(Some(self.audit.clone())),
            cluster: self.cluster,
            own_url: Some(self.url.to_owned()),
            has_peers: false,
            parts: self.parts.clone(),
            transport: self.world.network.clone(),
            wake: Box::new(move || drop(woken.upgrade().map(|it| it.run_now(SiteWorker::NAME)))),
        });
        if site.begin_hold().await.unwrap().is_some() {
            let site = site.clone();
            tokio::spawn(async move { site.end_hold().await });
        }
        workers.start(SiteWorker::new(site.clone()));
        self.world.network.sites.lock().insert(self.url, site);
        self.workers = Some(workers);
    }

    fn kill(&mut self) {
        self.world.network.sites.lock().remove(self.url);
        self.workers = None;
    }

    fn handle(&self) -> LocalSite {
        self.world.network.sites.lock()[self.url].clone()
    }

    fn number(&self) -> u64 {
        self.part.number.load(Ordering::SeqCst)
    }

    /// A client's write. Returns whether the site took it.
    fn write(&self, number: u64) -> bool {
        let is_open = matches!(*self.part.mode.lock(), PartMode::Alone | PartMode::Leading);
        let is_taken = is_open && !self.handle().config.gate.write_hold().is_on();
        if is_taken {
            self.part.number.store(number, Ordering::SeqCst);
        }
        is_taken
    }

    async fn add_from(&self, to: &str, own_url: &str) -> Result<(), SiteError> {
        let request = PairingRequest {
            to: to.to_owned(),
            own_url: Some(own_url.to_owned()),
            access_key: "key".to_owned(),
            secret_key: Secret::new("root"),
            keep_deleted: None,
        };
        self.handle().add(request).await
    }

    async fn add(&self, to: &str) -> Result<(), SiteError> {
        self.add_from(to, self.url).await
    }

    async fn view(&self) -> Option<PairView> {
        self.handle().fresh_view().await.unwrap()
    }

    async fn until(&self, is_so: impl Fn(&PairView) -> bool) -> PairView {
        loop {
            if let Some(view) = self.view().await.filter(&is_so) {
                return view;
            }
            self.handle().sleep(Duration::from_millis(100)).await;
        }
    }

    async fn until_problem(&self, text: &str) -> PairView {
        self.until(|view| view.problems.iter().any(|problem| problem.contains(text))).await
    }
}

#[track_caller]
fn assert_refused(outcome: Result<(), SiteError>, text: &str) {
    let message = outcome.unwrap_err().to_string();
    assert!(message.contains(text), "{message}");
}

#[test]
fn an_unfit_cluster_is_refused_and_left_as_it_is() {
    simulate(async |world| {
        let [a, b, c] = [world.site(A).await, world.site(B).await, world.site(C).await];
        assert_refused(a.add(A).await, "is this cluster");
        assert_refused(a.add("http://b.example").await, "has no TLS");
        assert_refused(a.add_from(B, "http://a.example").await, "has no TLS");
        assert_refused(a.add_from(B, "https://x.example").await, "cannot reach this site");
        assert_refused(a.add_from(B, C).await, "finds another cluster");
        b.set_format(3).await;
        assert_refused(a.add(B).await, "upgrade finalize");
        assert_refused(b.add(A).await, "upgrade finalize");
        assert!(c.write(5));
        assert_refused(a.add(C).await, "not empty");
        for site in [a, b, c] {
            assert!(site.view().await.is_none() && site.write(9));
        }
    });
}

#[test]
fn pairing_can_be_repeated_but_takes_no_standby_of_another() {
    simulate(async |world| {
        let [a, b, c] = [world.site(A).await, world.site(B).await, world.site(C).await];
        world.network.loses_reply_to_offer.store(true, Ordering::SeqCst);
        assert_refused(a.add(B).await, "the connection broke");
        assert!(a.view().await.is_none() && !b.write(1));
        assert_refused(c.add(B).await, "paired with https://a.example");
        for _ in 0..2 {
            a.add(B).await.unwrap();
        }
        assert_refused(a.add(C).await, "paired with https://b.example");
        assert!(a.write(2));
        b.until(|view| view.loss_ms.is_some() && b.number() == 2).await;
    });
}

#[test]
fn a_switchover_carries_the_last_write_or_gives_up() {
    simulate(async |world| {
        let [a, b] = world.pair().await;
        assert_refused(b.handle().switch_over(None).await, "not the primary");
        a.part.is_stuck.store(true, Ordering::SeqCst);
        assert_refused(a.handle().switch_over(Some(Duration::from_secs(5))).await, "no room");
        assert!(a.write(2) && !b.write(9));
        a.part.is_stuck.store(false, Ordering::SeqCst);
        a.handle().switch_over(None).await.unwrap();
        assert!(b.number() == 2 && !a.write(9) && b.write(3));
        assert!(a.view().await.unwrap().loss_ms.is_some(), "the former primary has a whole copy");
        b.until(|_| a.number() == 3).await;
        let roles = b.audit.0.lock().join(" ").replace(&format!(" url={A:?}"), "");
        assert_eq!(
            roles,
            r#"role="standby" epoch=1 role="taking over" epoch=2 role="primary" epoch=2"#
        );
    });
}

#[test]
fn a_replaced_primary_takes_no_write_after_its_start_and_rejoins() {
    simulate(async |world| {
        let [mut a, mut b] = world.pair().await;
        assert_refused(b.handle().promote(false).await, "the primary answers");
        assert!(a.write(2));
        a.kill();
        b.kill();
        world.pass(30).await;
        b.start().await;
        let loss_ms = b.view().await.unwrap().loss_ms.unwrap();
        assert!((30_000..40_000).contains(&loss_ms), "{loss_ms}");
        b.handle().promote(false).await.unwrap();
        assert!(b.number() == 1 && b.write(3));
        a.start().await;
        a.until(|view| {
            assert!(!a.write(9));
            view.site.role == SiteRole::Replaced
        })
        .await;
        b.until_problem("site rejoin").await;
        world.pass(20).await;
        assert!(a.number() == 2 && b.number() == 3 && !a.write(9));
        a.handle().rejoin().await.unwrap();
        b.until(|view| view.loss_ms.is_some() && view.problems.is_empty()).await;
        assert_eq!(a.number(), 3);
    });
}

#[test]
fn a_primary_waits_ten_seconds_for_a_silent_standby_which_then_catches_up() {
    simulate(async |world| {
        let [mut a, b] = world.pair().await;
        world.cut(true);
        a.kill();
        a.start().await;
        world.pass(9).await;
        assert!(!a.write(2));
        world.pass(2).await;
        assert!(a.write(2));
        assert!(a.until_problem("has been silent").await.loss_ms >= Some(15_000));
        world.cut(false);
        b.until(|view| view.loss_ms.is_some_and(|ms| ms < 3000) && b.number() == 2).await;
    });
}

#[test]
fn a_restored_primary_changes_nothing_until_an_operator_chooses() {
    for keeps_standby in [false, true] {
        simulate(async |world| {
            let [mut a, b] = world.pair().await;
            a.restore(0).await;
            b.until_problem("was restored").await;
            assert_eq!(a.until_problem("was restored").await.loss_ms, None);
            world.pass(20).await;
            assert_eq!(b.number(), 1);
            if keeps_standby {
                b.handle().promote(false).await.unwrap();
                assert!(!a.write(9) && b.number() == 1);
            } else {
                b.handle().rejoin().await.unwrap();
                a.until(|view| view.loss_ms.is_some()).await;
                assert_eq!(b.number(), 0);
            }
        });
    }
}

#[test]
fn a_restored_standby_is_copied_again_by_itself() {
    simulate(async |world| {
        let [a, mut b] = world.pair().await;
        b.restore(0).await;
        assert_eq!(a.view().await.unwrap().loss_ms, None);
        a.until(|view| view.loss_ms.is_some()).await;
        assert_eq!(b.number(), 1);
    });
}

#[test]
fn an_empty_cluster_at_the_primarys_address_changes_nothing() {
    simulate(async |world| {
        let [mut a, b] = world.pair().await;
        a.kill();
        let empty = world.site(A).await;
        assert_refused(empty.add(B).await, "paired with");
        b.until_problem("not a member of this pair").await;
        assert!(b.number() == 1 && !b.write(9));
    });
}

#[test]
fn an_unfinished_copy_is_promoted_only_on_request_and_removal_ends_the_pair() {
    simulate(async |world| {
        let [mut a, b] = [world.site(A).await, world.site(B).await];
        a.part.is_stuck.store(true, Ordering::SeqCst);
        a.add(B).await.unwrap();
        assert_refused(a.handle().switch_over(None).await, "not copied yet");
        a.kill();
        assert_refused(b.handle().promote(false).await, "--accept-incomplete");
        b.handle().promote(true).await.unwrap();
        b.handle().remove().await.unwrap();
        assert!(b.view().await.is_none() && *b.part.mode.lock() == PartMode::Alone);
    });
}

#[test]
fn an_idle_pair_commits_once_a_minute() {
    simulate(async |world| {
        let [a, b] = world.pair().await;
        world.pass(20).await;
        let before = [a.kv.revision().await.unwrap(), b.kv.revision().await.unwrap()];
        world.pass(59).await;
        for (site, before) in [a, b].into_iter().zip(before) {
            assert!(site.kv.revision().await.unwrap().0 <= before.0 + 1);
        }
    });
}

#[test]
fn a_part_learns_how_far_the_others_have_come() {
    simulate(async |world| {
        let [mut a, mut b] = [world.site(A).await, world.site(B).await];
        let watching = Arc::new(WatchingPart::default());
        for site in [&mut a, &mut b] {
            site.kill();
            site.parts.push(watching.clone());
            site.start().await;
        }
        a.add(B).await.unwrap();
        world.pass(5).await;
        a.part.is_stuck.store(true, Ordering::SeqCst);
        let stuck_at = Some(world.runtime.clock.monotonic());
        world.pass(5).await;
        let seen = *watching.0.lock();
        assert!(seen.complete_at.is_some() && seen.complete_at <= stuck_at, "{seen:?}");
        assert!(!seen.has_stale_data);

        a.part.missing.lock().push(Shortfall {
            what: "digits".to_owned(),
            place: "the number".to_owned(),
            count: None,
            cause: "damage".to_owned(),
        });
        a.part.is_stuck.store(false, Ordering::SeqCst);
        world.pass(5).await;
        let seen = *watching.0.lock();
        assert!(seen.complete_at > stuck_at && seen.has_stale_data, "{seen:?}");
    });
}
