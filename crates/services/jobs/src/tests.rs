//! Runners on one store in memory, with a clock that the test moves.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kv::lease::BatchIds;
use kv::memory::Memory;
use kv::{Batch, Key, Kv};
use runtime::{Clock, Runtime, SimClock, Throttle, Workers};
use serde_json::{Value, json};
use types::{AccountId, BatchId, SessionId, UnixMillis};

use crate::intake::HISTORY_MAX;
use crate::slice::JobSlice;
use crate::store::RUNNING_MAX;
use crate::*;

const TICK: Duration = Duration::from_millis(100);

/// Counts to 100, one a tick. The subject chooses a fault.
struct CountingKind {
    clock: Arc<SimClock>,
    steps: AtomicU64,
    is_due: bool,
}

#[async_trait::async_trait]
impl JobKind for CountingKind {
    fn name(&self) -> &'static str {
        "count"
    }

    async fn step(&self, job: &Job) -> Result<StepOutcome, StepError> {
        self.steps.fetch_add(1, SeqCst);
        match job.subject.as_str() {
            "hangs" => std::future::pending().await,
            "panics" => panic!("on purpose"),
            "fails" => return Err(StepError::transient("offline")),
            "ends" => return Err(StepError::permanent("gone")),
            "quick" => {}
            _ => self.clock.sleep(TICK).await,
        }
        let done = job.cursor.as_u64().unwrap_or(0) + 1;
        let progress = JobProgress { done, total: Some(100), unit: "ticks".to_owned() };
        Ok(StepOutcome { cursor: (done < 100).then(|| done.into()), progress })
    }

    async fn is_due(&self) -> Result<bool, StepError> {
        Ok(self.is_due)
    }
}

struct TestBed {
    jobs: Jobs,
    writer: BatchIds,
    kind: Arc<CountingKind>,
    throttle: Arc<Throttle>,
}

impl TestBed {
    async fn new(is_due: bool) -> Self {
        let (kv, clock, session) =
            (Memory::new(), Arc::new(SimClock::default()), SessionId::new(1));
        kv.open_session(session, "test", UnixMillis(0)).await.expect("a session");
        let next = AtomicU64::new(1);
        let writer: BatchIds =
            Arc::new(move || BatchId { session, sequence: next.fetch_add(1, SeqCst) });
        let runtime = Runtime { clock: clock.clone(), ..Runtime::simulated(1) };
        let bed = Self {
            jobs: Jobs::new(kv, runtime, writer.clone()),
            writer,
            throttle: Arc::new(Throttle::new(clock.clone(), 0.2)),
            kind: Arc::new(CountingKind { clock, steps: AtomicU64::new(0), is_due }),
        };
        bed.put("/version", json!({ "v": 1, "uses": 3 })).await;
        bed
    }

    async fn put(&self, path: &str, record: Value) {
        let mut batch = Batch::default();
        batch.put(Key::control(path).expect("a key"), record.to_string());
        self.jobs.kv.commit((self.writer)(), batch).await.expect("committed");
    }

    async fn submit(&self, subject: &str) -> Job {
        self.jobs.submit("count", subject, Value::Null).await.expect("submitted")
    }

    async fn job(&self, id: &str) -> Job {
        self.jobs.get(id).await.expect("a job")
    }

    /// Starts a fresh runner, and kills it after `seconds`.
    async fn run_for(&self, seconds: u64) {
        self.run_kinds(vec![self.kind.clone()], seconds).await;
    }

    async fn run_kinds(&self, kinds: Vec<Arc<dyn JobKind>>, seconds: u64) {
        let workers = Workers::new(self.kind.clock.clone());
        workers.start(JobRunner::new(self.jobs.clone(), self.throttle.clone(), kinds));
        for _ in 0..seconds * 10 {
            for _ in 0..20 {
                tokio::task::yield_now().await;
            }
            self.kind.clock.advance(TICK);
        }
    }
}

#[tokio::test]
async fn another_runner_resumes_from_the_stored_cursor() {
    let bed = TestBed::new(false).await;
    bed.submit("a").await;
    bed.run_for(5).await;
    let job = bed.submit("a").await;
    assert!((30..=50).contains(&job.progress.done), "{job:?}");
    assert_eq!(job.time_left(), Some(TICK * (100 - job.progress.done) as u32));
    bed.run_for(8).await;
    assert_eq!(bed.job("count.a").await.state, JobState::Done);
    assert!(bed.kind.steps.load(SeqCst) <= 111);
    assert!(matches!(bed.jobs.cancel("count.a").await, Err(JobError::AlreadyDone(_))));
    assert_eq!(bed.submit("a").await.progress.done, 0);
}

#[tokio::test]
async fn a_job_rests_on_a_standby_and_resumes_on_the_primary() {
    let bed = TestBed::new(true).await;
    bed.submit("quick").await;
    for role in ["standby", "primary"] {
        let site = json!({
            "v": 1, "pair": "01", "other_url": "https://a.example", "other_cluster": types::ClusterId::new(1),
            "sealed_secret": "", "epoch": 1, "copy": 1, "keep_deleted_seconds": 1, "role": role,
        });
        bed.put("/site", site).await;
        bed.run_for(5).await;
        assert_eq!(bed.kind.steps.load(SeqCst) > 0, role == "primary");
    }
}

#[tokio::test]
async fn a_stale_runner_overwrites_neither_a_cursor_nor_a_cancel() {
    for is_cancelled in [false, true] {
        let TestBed { jobs, kind, throttle, .. } = TestBed::new(false).await;
        let mut newer = jobs.submit("count", "quick", Value::Null).await.unwrap();
        let (stale, read) = jobs.read_all().await.unwrap().remove(0);
        if is_cancelled {
            newer = jobs.cancel("count.quick").await.unwrap();
        } else {
            newer.cursor = 7.into();
            jobs.write(&newer, Some(read)).await.unwrap();
        }
        JobSlice { jobs: jobs.clone(), throttle, kind }.run(stale, read).await.unwrap();
        assert_eq!(jobs.list().await.unwrap(), [newer]);
    }
}

#[tokio::test]
async fn faulty_jobs_back_off_and_starve_no_other() {
    let bed = TestBed::new(false).await;
    for subject in ["hangs", "panics", "fails", "ends", "a"] {
        bed.submit(subject).await;
    }
    bed.run_for(20).await;
    assert_eq!(bed.job("count.a").await.state, JobState::Done);
    assert_eq!(bed.job("count.ends").await.state, JobState::Failed);
    let failing = bed.job("count.fails").await;
    assert!(
        failing.state == JobState::Running && (3..=5).contains(&failing.failures),
        "{failing:?}"
    );
    let panicked = bed.job("count.panics").await;
    assert_eq!((panicked.state, panicked.failures), (JobState::Failed, 1));
    assert_eq!(panicked.error.as_deref(), Some("a fault of this program: on purpose"));
    bed.run_for(310).await;
    assert_eq!(bed.job("count.hangs").await.error.as_deref(), Some("a step took over 300 s"));
}

#[tokio::test]
async fn jobs_get_a_fifth_of_the_time_while_clients_are_served() {
    let bed = TestBed::new(false).await;
    bed.submit("a").await;
    let _client = bed.throttle.foreground();
    bed.run_for(10).await;
    assert!((15..=21).contains(&bed.kind.steps.load(SeqCst)));
}

#[tokio::test]
async fn a_due_job_starts_with_format_3_and_stays_cancelled() {
    let bed = TestBed::new(true).await;
    bed.put("/version", json!({ "v": 1, "uses": 2 })).await;
    bed.run_for(5).await;
    let refused = bed.jobs.submit("count", "", Value::Null).await;
    assert!(matches!(refused, Err(JobError::NotFinalized)));
    assert!(bed.jobs.list().await.unwrap().is_empty());
    bed.put("/version", json!({ "v": 1, "uses": 3 })).await;
    bed.run_for(4).await;
    let cancelled = bed.jobs.cancel("count").await.unwrap();
    bed.run_for(9).await;
    assert_eq!(bed.job("count").await, cancelled);
    bed.jobs.resume("count").await.unwrap();
    bed.run_for(2).await;
    assert!(bed.job("count").await.progress.done > cancelled.progress.done);
}

#[tokio::test]
async fn records_of_a_newer_release_are_left_alone() {
    let bed = TestBed::new(false).await;
    let record = json!({
        "v": 1, "kind": "later", "subject": "", "state": "running", "cursor": [1], "worked_ms": 5,
        "progress": { "done": 1, "total": 2, "unit": "bytes" }, "began_at_ms": 3, "ended_at_ms": null,
        "failures": 0, "error": null, "priority": 9,
    });
    bed.put("/jobs/later", record.clone()).await;
    bed.put("/jobs/count.b", json!({ "v": 2 })).await;
    let revision = bed.jobs.kv.revision().await.unwrap();
    bed.run_for(9).await;
    assert_eq!(bed.jobs.kv.revision().await.unwrap(), revision);
    assert_eq!(json!(bed.jobs.list().await.unwrap()), json!([record]));
}

#[tokio::test]
async fn ids_running_jobs_and_history_are_bounded() {
    let bed = TestBed::new(false).await;
    for id in ["", "a/b", "a\nb", &"a".repeat(999)] {
        assert!(matches!(bed.jobs.get(id).await, Err(JobError::InvalidId)));
    }
    for number in 0..RUNNING_MAX {
        bed.submit(&number.to_string()).await;
    }
    assert!(matches!(bed.jobs.submit("count", "a", Value::Null).await, Err(JobError::TooMany)));
    for number in 0..RUNNING_MAX {
        bed.jobs.cancel(&format!("count.{number}")).await.unwrap();
    }
    bed.run_for(9).await;
    assert_eq!(bed.jobs.list().await.unwrap().len(), HISTORY_MAX);
    assert!(matches!(bed.jobs.get("count.0").await, Err(JobError::NotFound(_))));
}

/// Keeps the outcome of each accepted order, as a service does for its clients. The subject chooses a fault.
#[derive(Default)]
struct OrderKind(Mutex<BTreeMap<String, Option<String>>>);

impl OrderKind {
    fn set(&self, subject: &str, outcome: Option<&str>) {
        self.0.lock().unwrap().insert(subject.to_owned(), outcome.map(str::to_owned));
    }

    fn answer(&self, subject: &str) -> String {
        self.0.lock().unwrap()[subject].clone().unwrap_or_default()
    }
}

#[async_trait::async_trait]
impl JobKind for OrderKind {
    fn name(&self) -> &'static str {
        "order"
    }

    async fn step(&self, job: &Job) -> Result<StepOutcome, StepError> {
        match job.subject.as_str() {
            "panics" => panic!("on purpose"),
            "stuck" | "slow" if self.answer(&job.subject).is_empty() => {
                Err(StepError::transient("offline"))
            }
            "denied" => {
                self.set("denied", Some("no right"));
                Err(StepError::refused("no right"))
            }
            subject => {
                self.set(subject, Some("done"));
                let progress = JobProgress { done: 1, total: None, unit: "orders".to_owned() };
                Ok(StepOutcome { cursor: None, progress })
            }
        }
    }

    fn has_subjects(&self) -> bool {
        true
    }

    async fn due_subjects(&self) -> Result<Vec<String>, StepError> {
        let mut orders = self.0.lock().unwrap().clone();
        assert!(!orders.contains_key("unreadable"), "on purpose");
        orders.retain(|_, outcome| outcome.is_none());
        Ok(orders.into_keys().collect())
    }

    async fn owner(&self, subject: &str) -> Result<Option<AccountId>, StepError> {
        Ok(AccountId::new(if subject == "foreign" { 8 } else { 7 }))
    }

    async fn abandon(&self, subject: &str, cause: &str) -> Result<(), StepError> {
        if self.answer(subject).is_empty() {
            self.set(subject, Some(cause));
        }
        Ok(())
    }

    async fn outcome(&self, subject: &str) -> Result<Option<WorkOutcome>, StepError> {
        Ok(match self.answer(subject).as_str() {
            "" => None,
            "done" => Some(WorkOutcome::Complete),
            _ => Some(WorkOutcome::Failed),
        })
    }
}

#[tokio::test]
async fn each_subject_ends_with_its_own_outcome() {
    let bed = TestBed::new(false).await;
    let orders = Arc::new(OrderKind::default());
    for subject in ["panics", "stuck", "slow", "denied", "good"] {
        orders.set(subject, None);
    }
    bed.run_kinds(vec![orders.clone()], 5).await;
    bed.jobs.cancel("order.stuck").await.unwrap();
    bed.run_kinds(vec![orders.clone()], 5).await;
    for (subject, state, outcome) in [
        ("panics", JobState::Failed, "a fault of this program: on purpose"),
        ("stuck", JobState::Cancelled, "an operator cancelled the job"),
        ("slow", JobState::Running, ""),
        ("denied", JobState::Failed, "no right"),
        ("good", JobState::Done, "done"),
    ] {
        let job = bed.job(&format!("order.{subject}")).await;
        assert_eq!(job.state, state, "{subject}");
        assert_eq!(job.is_refused, subject == "denied");
        assert_eq!(orders.answer(subject), outcome);
    }
}

#[tokio::test]
async fn the_name_of_a_kind_runs_until_all_its_work_has_ended() {
    let bed = TestBed::new(false).await;
    let orders = Arc::new(OrderKind::default());
    for subject in ["a", "b", "denied", "stuck"] {
        orders.set(subject, None);
    }
    bed.run_kinds(vec![orders.clone()], 5).await;
    let summary = bed.job("order").await;
    assert_eq!((summary.state, summary.progress.done), (JobState::Running, 2));
    assert_eq!(summary.error.as_deref(), Some("offline"));
    assert!(bed.jobs.list().await.unwrap().contains(&summary));
    bed.jobs.cancel("order.stuck").await.unwrap();
    bed.run_kinds(vec![orders.clone()], 5).await;
    assert_eq!(bed.job("order").await.state, JobState::Done);
    assert!(matches!(bed.jobs.cancel("order").await, Err(JobError::AlreadyDone(_))));
    orders.set("later", None);
    bed.run_kinds(vec![orders], 5).await;
    let summary = bed.job("order").await;
    assert_eq!((summary.state, summary.progress.done), (JobState::Done, 1));
}

#[tokio::test]
async fn cancelling_by_the_name_of_a_kind_fails_no_work_and_stops_no_later_work() {
    let bed = TestBed::new(false).await;
    let orders = Arc::new(OrderKind::default());
    for subject in ["stuck", "denied"] {
        orders.set(subject, None);
    }
    bed.run_kinds(vec![orders.clone()], 5).await;
    let cancelled = bed.jobs.cancel("order").await.unwrap();
    assert_eq!((cancelled.id().as_str(), cancelled.state), ("order", JobState::Cancelled));
    orders.set("later", None);
    bed.run_kinds(vec![orders.clone()], 5).await;
    assert_eq!(orders.answer("later"), "done");
    assert_eq!(orders.answer("stuck"), "");
    assert!(bed.job("order.stuck").await.is_paused());
    assert_eq!(bed.jobs.resume("order").await.unwrap().state, JobState::Running);
    assert_eq!(bed.job("order.stuck").await.state, JobState::Running);
    assert_eq!(bed.job("order.denied").await.state, JobState::Failed);
}

#[tokio::test]
async fn a_start_by_the_former_release_ends_a_pause() {
    let bed = TestBed::new(false).await;
    let orders = Arc::new(OrderKind::default());
    orders.set("stuck", None);
    bed.run_kinds(vec![orders.clone()], 5).await;
    let running = json!(bed.job("order").await);
    bed.jobs.cancel("order").await.unwrap();
    bed.put("/jobs/order", running).await;
    bed.run_kinds(vec![orders], 5).await;
    assert_eq!(bed.job("order.stuck").await.state, JobState::Running);
}

#[tokio::test]
async fn a_paused_job_ends_by_its_own_cancellation_or_with_its_work() {
    let bed = TestBed::new(false).await;
    let orders = Arc::new(OrderKind::default());
    for subject in ["stuck", "slow"] {
        orders.set(subject, None);
    }
    bed.run_kinds(vec![orders.clone()], 5).await;
    bed.jobs.cancel("order").await.unwrap();
    bed.jobs.cancel("order.stuck").await.unwrap();
    orders.set("slow", Some("done"));
    bed.run_kinds(vec![orders.clone()], 5).await;
    assert_eq!(orders.answer("stuck"), "an operator cancelled the job");
    assert_eq!(bed.job("order.slow").await.state, JobState::Done);
    bed.jobs.resume("order").await.unwrap();
    bed.run_kinds(vec![orders], 5).await;
    assert_eq!(bed.job("order").await.state, JobState::Done);
    assert_eq!(bed.job("order.stuck").await.state, JobState::Cancelled);
}

#[tokio::test]
async fn a_cancellation_fails_the_work_before_it_answers_or_is_too_late() {
    let bed = TestBed::new(false).await;
    let orders = Arc::new(OrderKind::default());
    let kinds: Vec<Arc<dyn JobKind>> = vec![orders.clone()];
    for subject in ["stuck", "slow"] {
        orders.set(subject, None);
    }
    bed.run_kinds(kinds.clone(), 5).await;
    bed.jobs.cancel_work("order.stuck", &kinds).await.unwrap();
    assert_eq!(orders.answer("stuck"), "an operator cancelled the job");
    let revived = bed.jobs.resume_work("order.stuck", &kinds).await;
    assert!(matches!(revived, Err(JobError::WorkFailed(_))));
    // The last step has ended, and its slice has not stored that yet.
    orders.set("slow", Some("done"));
    let late = bed.jobs.cancel_work("order.slow", &kinds).await;
    assert!(matches!(late, Err(JobError::AlreadyDone(_))));
    bed.run_kinds(kinds, 5).await;
    assert_eq!(bed.job("order.slow").await.state, JobState::Done);
    assert_eq!(bed.job("order.stuck").await.state, JobState::Cancelled);
}

#[tokio::test]
async fn a_deleted_tenant_leaves_no_job() {
    let bed = TestBed::new(false).await;
    let orders = Arc::new(OrderKind::default());
    for subject in ["good", "denied", "stuck", "foreign"] {
        orders.set(subject, None);
    }
    bed.run_kinds(vec![orders], 5).await;
    let is_deleted = |owner: AccountId| owner.get() == 7;
    for removal in leftovers(&*bed.jobs.kv, &is_deleted).await.unwrap() {
        bed.jobs.kv.commit((bed.writer)(), removal.into_batch()).await.unwrap();
    }
    let mut ids: Vec<String> = bed.jobs.list().await.unwrap().iter().map(Job::id).collect();
    ids.sort();
    assert_eq!(ids, ["order", "order.foreign"]);
}

#[tokio::test]
async fn successes_do_not_push_a_failure_out_of_the_history() {
    let bed = TestBed::new(false).await;
    let orders = Arc::new(OrderKind::default());
    orders.set("denied", None);
    bed.run_kinds(vec![orders.clone()], 5).await;
    for number in 0..HISTORY_MAX + 5 {
        orders.set(&number.to_string(), None);
    }
    bed.run_kinds(vec![orders], 20).await;
    // The successes, the failure and the summary.
    assert_eq!(bed.jobs.list().await.unwrap().len(), HISTORY_MAX + 2);
    assert_eq!(bed.job("order.denied").await.state, JobState::Failed);
}

#[tokio::test]
async fn a_kind_that_cannot_list_its_work_stops_no_other() {
    let bed = TestBed::new(true).await;
    let orders = Arc::new(OrderKind::default());
    orders.set("unreadable", None);
    bed.run_kinds(vec![orders, bed.kind.clone()], 5).await;
    assert!(bed.job("count").await.progress.done >= 30);
}
