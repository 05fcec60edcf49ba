//! Group commit before consensus: takes what is queued, has it carried out as one log entry, and hands the answers
//! out. A few groups are under way at once, so that one is evaluated while the next is written.
//!
//! Every group may be carried out more than once: its first leader may have been deposed after it had proposed it.
//! That is harmless to commits, which are told apart by their ids, to reports, which only rise, and to ends, which
//! say again what they said. A session that was opened would be "taken" the second time, and so it is looked at.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use kv::engine::queue::{Bounds, Reply, Request};
use kv::engine::{Demand, Done};
use kv::{KvError, Outcome};
use tokio::sync::Semaphore;

use super::proposal::Proposal;
use super::round_trips::FAR;
use super::shared::{NotReplicated, Shared};

/// What one group may hold.
const GROUP: Bounds = Bounds { requests: 512, bytes: 8 << 20 };
/// The part of a deadline that a group is given at least, as a divisor.
const PATIENCE_LEAST: u32 = 4;
/// Groups under way.
const FLIGHTS: u32 = 3;
/// Further groups on a slow line, where a commit would otherwise wait up to two round trips for a flight.
const EXTRA_FLIGHTS: u32 = 8;
/// Most of them that start within one round trip.
const EXTRA_FLIGHTS_PER_ROUND_TRIP: u32 = 4;
/// What one of them may hold.
const EXTRA_GROUP: Bounds = Bounds { requests: 512, bytes: 1 << 20 };

/// Runs until the queue is shut and empty, and all groups are answered.
pub(super) async fn run(shared: Arc<Shared>) {
    let flights = Arc::new(Semaphore::new(FLIGHTS as usize));
    let extra_flights = Arc::new(Semaphore::new(EXTRA_FLIGHTS as usize));
    loop {
        let extra_flight = async {
            let round_trip = shared.setup.round_trips.longest();
            if round_trip < FAR {
                return None;
            }
            shared.setup.runtime.clock.sleep(round_trip / EXTRA_FLIGHTS_PER_ROUND_TRIP).await;
            extra_flights.clone().acquire_owned().await.ok()
        };
        // While all flights are under way, what comes gathers in the queue.
        let (flight, bounds) = tokio::select! {
            biased;
            Ok(flight) = flights.clone().acquire_owned() => (flight, GROUP),
            Some(flight) = extra_flight => (flight, EXTRA_GROUP),
            else => break,
        };
        let Some(requests) = shared.queue.take_async(bounds).await else { break };
        let shared = shared.clone();
        tokio::spawn(async move {
            carry(&shared, requests).await;
            drop(flight);
        });
    }
    let _ = flights.acquire_many(FLIGHTS).await;
    let _ = extra_flights.acquire_many(EXTRA_FLIGHTS).await;
}

/// Has one group carried out.
async fn carry(shared: &Shared, requests: Vec<Request>) {
    let bytes = requests.iter().map(|request| request.bytes as u64).sum();
    let (room, deadline) = (shared.headroom_for(bytes).await, shared.setup.options.deadline);
    let now = shared.setup.runtime.clock.monotonic();
    // Those that waited longest have least time left; the others are not to be given up with them at once.
    let mut patience = deadline;
    let (mut demands, mut waiting) = (Vec::with_capacity(requests.len()), Vec::new());
    for Request { demand, reply, deadline: until, .. } in requests {
        let refused = match &demand {
            _ if until <= now => Err(shared.unavailable()),
            Demand::Commit { batch, .. } => room.check(batch),
            _ => Ok(()),
        };
        match refused {
            Err(error) => not_proposed(shared, &demand, reply, error),
            Ok(()) => {
                patience = patience.min(until - now);
                waiting.push((About::of(&demand), reply));
                demands.push(demand);
            }
        }
    }
    if waiting.is_empty() {
        return;
    }
    let payload = Proposal::Group(demands).encode();
    match shared.replicate(payload, patience.max(deadline / PATIENCE_LEAST)).await {
        Ok(done) if done.answers.len() == waiting.len() => {
            let mut opened = Vec::new();
            for ((about, reply), answer) in waiting.into_iter().zip(done.answers) {
                match (about, answer) {
                    (About::Open(open), Err(error)) if done.repeated => {
                        opened.push((open, reply, error));
                    }
                    (about, answer) => about.answer(shared, reply, answer, done.repeated),
                }
            }
            // What has to look first comes last.
            for (open, reply, error) in opened {
                let _ = reply.send(open.look(shared, error).await);
            }
        }
        Ok(_) => refuse(shared, waiting, true, "the leader's answers are not those to the demands"),
        Err(NotReplicated { doubtful, error }) => {
            refuse(shared, waiting, doubtful, &error.to_string());
        }
    }
}

/// Answers a demand that nobody has seen. It may have been decided before.
fn not_proposed(shared: &Shared, demand: &Demand, reply: Reply, error: KvError) {
    let answer = match demand.batch_id() {
        Some(id) => {
            shared.queue.settle(&[id]);
            // The same batch may be under way in another group.
            match shared.queue.is_pending(id) {
                true => Ok(Done::Outcome(Outcome::Unknown)),
                false => shared.known(id, error).map(Done::Outcome),
            }
        }
        None => Err(error),
    };
    // A caller that has gone does not want its answer.
    let _ = reply.send(answer);
}

/// Answers demands that have no answer.
fn refuse(shared: &Shared, waiting: Vec<(About, Reply)>, doubtful: bool, why: &str) {
    for (about, reply) in waiting {
        let error = KvError::Unavailable(why.to_owned());
        let answer = match about {
            About::Commit(id) => {
                if doubtful {
                    shared.doubt(id);
                }
                shared.queue.settle(&[id]);
                shared.known(id, error).map(Done::Outcome)
            }
            _ => Err(error),
        };
        // A caller that has gone does not want its answer.
        let _ = reply.send(answer);
    }
}

/// What an answer needs to know of its demand.
enum About {
    Commit(::types::BatchId),
    Open(Opened),
    Other,
}

/// A session that is opened.
struct Opened {
    id: ::types::SessionId,
    label: String,
    now: ::types::UnixMillis,
}

impl Opened {
    /// It was refused as taken: perhaps by an earlier attempt of this very demand.
    async fn look(self, shared: &Shared, error: KvError) -> Result<Done, KvError> {
        let Ok(replica) = shared.fresh().await else { return Err(error) };
        let sessions = replica.machine.sessions().unwrap_or_default();
        let mine = sessions.iter().any(|session| {
            (session.id, session.opened_at) == (self.id, self.now) && session.label == self.label
        });
        if mine { Ok(Done::Unit) } else { Err(error) }
    }
}

impl About {
    fn of(demand: &Demand) -> Self {
        match demand {
            Demand::Commit { id, .. } => Self::Commit(*id),
            Demand::OpenSession { id, label, now } => {
                Self::Open(Opened { id: *id, label: label.clone(), now: *now })
            }
            Demand::ReportOldestRead { .. } | Demand::EndSession { .. } => Self::Other,
        }
    }

    fn answer(self, shared: &Shared, reply: Reply, answer: Result<Done, KvError>, repeated: bool) {
        let answer = match (self, answer) {
            (Self::Commit(id), answer) => {
                if matches!(answer, Ok(Done::Outcome(Outcome::Committed(_)))) {
                    shared.commits.fetch_add(1, Ordering::Relaxed);
                }
                let answer = match answer {
                    // Nothing remembers a refusal: an earlier attempt may yet be carried out, with another outcome.
                    Err(_) if repeated => {
                        shared.doubt(id);
                        Ok(Done::Outcome(Outcome::Unknown))
                    }
                    answer => answer,
                };
                shared.queue.settle(&[id]);
                answer
            }
            (_, answer) => answer,
        };
        // A caller that has gone does not want its answer.
        let _ = reply.send(answer);
    }
}
