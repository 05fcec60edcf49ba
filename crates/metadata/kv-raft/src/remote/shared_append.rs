//! Both ends of an append for several replicas of one process.
//!
//! The replicas answer together if their disks are about equally fast. That keeps them in step, so that the leader's next
//! append is again the same for all. A slow or hanging disk gets its answer apart, and delays no other.

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use kv::line::{Line, say};
use runtime::Clock;

use super::message::{Answer, FollowerAnswer};
use super::{hear_answer, mismatched};
use crate::ids::ReplicaId;
use crate::transport::{AppendRequest, AppendTarget, Ask, LocalTransport, Told, Unreached};

/// The longest time for which an answer waits for those of the other replicas.
const COMPANY_WAIT: Duration = Duration::from_millis(1);

/// Says `question`, and delivers the answers as they come. `None` when no target waits any more.
///
/// The last answers are returned instead, so that the caller can free the line before their targets ask again.
pub(super) async fn exchange(
    line: &mut dyn Line,
    question: Bytes,
    targets: &mut Vec<AppendTarget>,
) -> Result<Option<Vec<FollowerAnswer>>, String> {
    if while_awaited(targets, say(line, question)).await.transpose()?.is_none() {
        return Ok(None);
    }
    loop {
        let Some(heard) = while_awaited(targets, hear_answer(line)).await.transpose()? else {
            return Ok(None);
        };
        let answers = match heard {
            Answer::Appended(answers) => answers,
            Answer::None(why) => return Err(why),
            _ => return Err(mismatched().0),
        };
        let is_answered = |it: &AppendTarget| answers.iter().any(|answer| answer.follower == it.id);
        if targets.iter().all(is_answered) {
            return Ok(Some(answers));
        }
        deliver(answers, targets);
    }
}

/// The output of `work`; `None` when the leader has given up all of `targets`.
async fn while_awaited<T>(
    targets: &mut [AppendTarget],
    work: impl Future<Output = T>,
) -> Option<T> {
    let abandoned = async {
        for target in targets {
            target.answer.closed().await;
        }
    };
    tokio::select! {
        biased;
        done = work => Some(done),
        () = abandoned => None,
    }
}

/// Hands each answer to its target, and takes that out of `targets`.
pub(super) fn deliver(answers: Vec<FollowerAnswer>, targets: &mut Vec<AppendTarget>) {
    for FollowerAnswer { follower, outcome } in answers {
        if let Some(position) = targets.iter().position(|target| target.id == follower) {
            let told = outcome.map(Told::Append).map_err(Unreached);
            // The leader may have given this follower up.
            let _ = targets.swap_remove(position).answer.send(told);
        }
    }
}

/// Answers the shared appends of one line.
pub(super) struct SharedAppends<'a> {
    local: &'a LocalTransport,
    clock: &'a dyn Clock,
    /// Whether the last one was answered within [`COMPANY_WAIT`] by all replicas.
    were_in_step: bool,
}

impl<'a> SharedAppends<'a> {
    pub(super) fn new(local: &'a LocalTransport, clock: &'a dyn Clock) -> Self {
        Self { local, clock, were_in_step: true }
    }

    /// Gives `request` to each of `followers`, and returns when it has said the answers of all.
    pub(super) async fn answer(
        &mut self,
        line: &mut dyn Line,
        from: ReplicaId,
        followers: Vec<ReplicaId>,
        request: AppendRequest,
    ) -> Result<(), String> {
        let local = self.local;
        let append = |follower| append(local, from, follower, request.clone());
        let mut running: FuturesUnordered<_> = followers.into_iter().map(append).collect();
        let mut ready = Vec::from_iter(running.next().await);
        let first_at = self.clock.monotonic();
        if self.were_in_step {
            let company = async {
                while let Some(answer) = running.next().await {
                    ready.push(answer);
                }
            };
            runtime::timeout(self.clock, COMPANY_WAIT, company).await;
        }
        let are_together = running.is_empty();
        say(line, Answer::Appended(ready).encode()).await?;
        while let Some(answer) = running.next().await {
            say(line, Answer::Appended(vec![answer]).encode()).await?;
        }
        self.were_in_step = are_together || self.clock.monotonic() - first_at <= COMPANY_WAIT;
        Ok(())
    }
}

async fn append(
    local: &LocalTransport,
    from: ReplicaId,
    follower: ReplicaId,
    request: AppendRequest,
) -> FollowerAnswer {
    let told = async { local.find(follower)?.answer(Some(from), Ask::Append(request)).await };
    let outcome = match told.await {
        Ok(Told::Append(answer)) => Ok(answer),
        Ok(_) => Err(mismatched().0),
        Err(Unreached(why)) => Err(why),
    };
    FollowerAnswer { follower, outcome }
}
