//! A whole cluster whose power fails: each replica's log on a simulated disk of its own, its records in memory that
//! forgets what was not persisted. Unsynced writes are dropped, reordered and torn, on any minority and on all at
//! once, again and again under load. Nothing acknowledged is lost, no batch has effect twice, and what all clients saw
//! is linearizable.
//!
//! A seed decides who calls what and where the power fails; when exactly a cut falls into the work is left to the
//! threads. A failure names its seed.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ::types::{BatchId, DriveId, SessionId, UnixMillis};
use kv::interpose::{Interposed, Nothing};
use kv::{Batch, Key, Kv, KvError, KvStatus, MemberState, Outcome, Write, decode_counter};
use kv_testing::linear;
use runtime::disk::Fault;
use runtime::{Clock, Entropy as _, RealClock, SimEntropy};
use tokio::sync::watch;

use super::super::Raft;
use super::Bed;

/// A cluster and its disks.
struct Cluster {
    bed: Bed,
    /// Whichever process runs at the time.
    engine: Arc<Raft>,
    /// What clients call: the same.
    door: Arc<Interposed>,
    clock: Arc<dyn Clock>,
    dice: SimEntropy,
}

impl Cluster {
    async fn new(replicas: u64, seed: u64) -> Self {
        let mut bed = Bed::new(replicas);
        bed.options.deadline = Duration::from_secs(3);
        let engine = bed.create().await;
        let door = Interposed::new(engine.clone(), Arc::new(Nothing));
        let (clock, dice) = (Arc::new(RealClock::new()), SimEntropy::new(seed ^ 0x9047));
        Self { bed, engine, door, clock, dice }
    }

    fn count(&self) -> usize {
        self.bed.disks.len()
    }

    fn below(&self, end: u64) -> u64 {
        self.dice.nonzero_u64() % end
    }

    /// From here on no call of this disk succeeds; one that writes has written a part.
    fn power_off(&self, number: usize) {
        let error = io::ErrorKind::Other;
        self.bed.disks[number].inject(Fault { call: None, after: 0, error, forever: true });
    }

    /// The disk is there again, with a legal part of what was not synced.
    fn power_on(&self, number: usize) {
        let seed = self.dice.nonzero_u64();
        self.bed.disks[number].crash(seed);
        let volatile = self.bed.options.volatile.as_ref().expect("in memory");
        volatile.place(&self.bed.place(number).dir).power_cut(seed);
    }

    /// The power of some replicas, fewer than half, fails; the others go on.
    async fn cut_minority(&self) {
        let count = self.count();
        let most = (count - 1) / 2;
        let mut victims: Vec<usize> = (0..count).collect();
        while victims.len() > most {
            victims.remove(self.below(victims.len() as u64) as usize);
        }
        victims.truncate(1 + self.below(most as u64) as usize);
        println!("the power of {victims:?} fails");
        victims.iter().for_each(|victim| self.power_off(*victim));
        self.clock.sleep(Duration::from_millis(self.below(800))).await;
        // One that is asked to write stops at once. One that is not, as the clients have nothing to do, stops later:
        // its files are dead from the cut on.
        let is_down = |status: &KvStatus| {
            let drive = |victim: &usize| DriveId::new(*victim as u64 + 1);
            let down = |drive| {
                let mut members = status.members.iter();
                members.any(|member| member.drive == drive && member.state == MemberState::Down)
            };
            victims.iter().map(drive).all(down)
        };
        for _ in 0..100 {
            if self.door.status().await.is_ok_and(|status| is_down(&status)) {
                break;
            }
            self.clock.sleep(Duration::from_millis(50)).await;
        }
        victims.iter().for_each(|victim| self.power_on(*victim));
        println!("and is there again");
    }

    /// The power of the whole process fails.
    async fn cut_all(&mut self) {
        println!("the power of all fails");
        (0..self.count()).for_each(|number| self.power_off(number));
        let old = self.engine.clone();
        // What it still says to its clients, it says from memory: that a call failed, or is in doubt.
        old.close(Duration::from_secs(60)).await.expect("it ends without its disks");
        (0..self.count()).for_each(|number| self.power_on(number));
        println!("and is there again");
        self.engine = self.bed.open().await;
        self.door.exchange(self.engine.clone());
    }

    async fn wait(&self, what: &str, holds: impl Fn(&KvStatus) -> bool) {
        for _ in 0..1200 {
            if self.door.status().await.is_ok_and(|status| holds(&status)) {
                return;
            }
            self.clock.sleep(Duration::from_millis(50)).await;
        }
        let status = self.door.status().await;
        panic!("not within a minute: {what}; {status:?}");
    }

    /// All voters are there, under their old incarnations: nobody had to begin anew.
    async fn healed(&self) {
        let count = self.count();
        let is_up = |state| matches!(state, MemberState::Leader | MemberState::Follower);
        let whole = |status: &KvStatus| {
            status.members.len() == count
                && status.members.iter().all(|one| is_up(one.state))
                && status.members.iter().any(|one| one.state == MemberState::Leader)
        };
        self.wait("all replicas are there again", whole).await;
    }

    async fn ids(&self) -> Vec<String> {
        let mut ids: Vec<String> = match self.door.status().await {
            Ok(status) => status.members.into_iter().map(|member| member.id).collect(),
            Err(error) => panic!("no status: {error}"),
        };
        ids.sort();
        ids
    }
}

/// Clients at work while the power fails `cuts` times.
async fn survives(replicas: u64, seed: u64, cuts: u64) {
    let mut cluster = Cluster::new(replicas, seed).await;
    cluster.healed().await;
    let ids = cluster.ids().await;
    let (progress, mut seen) = watch::channel(0);
    let operations = 400 * (cuts + 1);
    let options = linear::Options {
        operations,
        clients: 6,
        patience: Duration::from_secs(30),
        progress: Some(progress),
        ..linear::Options::new(seed)
    };
    let clients = tokio::spawn(linear::run(vec![cluster.door.clone()], options));
    for cut in 1..=cuts {
        if runtime::until(&mut seen, |started| *started >= 400 * cut).await.is_err() {
            break;
        }
        // Some of each kind, in an order that the seed decides; the last is of all.
        if cut == cuts || cluster.below(3) == 0 {
            cluster.cut_all().await;
        } else {
            cluster.cut_minority().await;
        }
        cluster.healed().await;
        println!("seed {seed}: cut {cut} is healed");
    }
    let summary = clients.await.expect("linearizable");
    assert!(summary.committed > operations / 10, "seed {seed}: {summary:?}");
    assert!(summary.failed_calls > 0, "seed {seed}: no cut was felt, {summary:?}");
    cluster.healed().await;
    assert_eq!(cluster.ids().await, ids, "seed {seed}: a replica that lost nothing was made anew");
    cluster.door.close(Duration::from_secs(30)).await.expect("closed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_replicas_survive_power_cuts() {
    for seed in 1..=2 {
        survives(3, seed, 4).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn five_replicas_survive_power_cuts() {
    survives(5, 11, 4).await;
}

/// Commits batches, each a key of its own and one more on the counter, until told to stop or the store is gone; what
/// it was told of each.
async fn write(
    door: Arc<Interposed>,
    number: u64,
    counter: Key,
    told_of: watch::Sender<u64>,
    stopping: watch::Receiver<bool>,
) -> Vec<(Key, Result<Outcome, KvError>)> {
    let (session, mut told) = (SessionId::new(number + 1), Vec::new());
    door.open_session(session, "writer", UnixMillis(1)).await.expect("opened");
    while !*stopping.borrow() {
        let sequence = told.len() as u64 + 1;
        let key = Key::control(&format!("/w/{number}/{sequence:06}")).expect("a key");
        let mut batch = Batch::default();
        batch.put(key.clone(), "written").write(Write::Add(counter.clone(), 1));
        let outcome = door.commit(BatchId { session, sequence }, batch).await;
        let is_over = !matches!(outcome, Ok(Outcome::Committed(_)));
        told.push((key, outcome));
        told_of.send_modify(|all| *all += 1);
        if is_over {
            break;
        }
    }
    told
}

/// Everything that writers were told is there after the power of all has failed in mid-work, each time anew:
/// with counters, which would show a batch that has effect twice.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_acknowledged_is_there_once_after_each_cut_of_all() {
    let mut cluster = Cluster::new(3, 21).await;
    cluster.healed().await;
    let counter = Key::control("/count").expect("a key");
    let (mut sure, mut unsure) = (0, 0);
    for round in 0..4 {
        let (stop, stopping) = watch::channel(false);
        let (told_of, mut told) = watch::channel(0);
        let writer = |number| {
            let (door, counter) = (cluster.door.clone(), counter.clone());
            write(door, number, counter, told_of.clone(), stopping.clone())
        };
        let writers: Vec<_> = (0..4).map(|n| tokio::spawn(writer(round * 4 + n))).collect();
        runtime::until(&mut told, |all| *all > 20).await.expect("the writers are at work");
        cluster.clock.sleep(Duration::from_millis(150 + cluster.below(400))).await;
        cluster.cut_all().await;
        stop.send_replace(true);
        cluster.healed().await;
        for writer in writers {
            for (key, outcome) in writer.await.expect("ended") {
                let found = cluster.door.get(&key).await.expect("answered").is_some();
                match outcome {
                    Ok(Outcome::Committed(_)) => assert!(found, "{key:?} is lost"),
                    Ok(Outcome::Unknown) => unsure += 1,
                    Ok(other) => panic!("{key:?}: {other:?}"),
                    Err(error) => assert!(!found, "{key:?} is there in spite of {error}"),
                }
                sure += i64::from(found);
            }
        }
        let counted = cluster.door.get(&counter).await.expect("answered").expect("counted");
        let counted = decode_counter(&counted.value);
        assert_eq!(counted, Some(sure), "{unsure} batches were in doubt");
    }
    cluster.door.close(Duration::from_secs(30)).await.expect("closed");
}
