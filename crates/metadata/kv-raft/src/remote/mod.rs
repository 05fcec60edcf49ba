//! Replicas of other processes: the same questions and answers, as messages over lines that somebody else lays.
//!
//! Not here: what the texts say (`message.rs`), and how long a line stays open (`kept.rs`).

mod kept;
mod message;
mod report;
mod shared_append;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use kv::line::{Line, hear, say};
use runtime::Clock;
use tokio::sync::mpsc;
use types::NodeId;

use super::census::Report;
use super::ids::{HistoryId, ReplicaId, ReplicaNode};
use super::transport::{
    Answering, AppendRequest, AppendTarget, Ask, Chunks, LocalTransport, Proposed, ReadIndex,
    SnapshotMeta, Told, Transport, Unreached, append_to_each,
};
use super::types::Vote;
use message::{Answer, Asked, Question, What};
use shared_append::SharedAppends;

pub(super) use kept::KeptLines;

/// Longest question: what a leader sends at once, with an entry that exceeds it.
const QUESTION_MAX_BYTES: usize = 80 << 20;
/// Longest chunk of a snapshot.
const CHUNK_MAX_BYTES: usize = 8 << 20;
/// Longest answer: what became of a whole group of batches.
const ANSWER_MAX_BYTES: usize = 8 << 20;

async fn hear_answer(line: &mut dyn Line) -> Result<Answer, String> {
    let text = hear(line, ANSWER_MAX_BYTES).await?;
    Answer::decode(text.ok_or_else(|| "the other end hung up without an answer".to_owned())?)
}

/// Reaches the replicas of this process, and those of others over lines.
pub(super) struct Remote {
    local: Arc<LocalTransport>,
    lines: Arc<KeptLines>,
    history: HistoryId,
}

impl Remote {
    pub(super) fn new(
        local: Arc<LocalTransport>,
        lines: Arc<KeptLines>,
        history: HistoryId,
    ) -> Self {
        Self { local, lines, history }
    }

    fn question(&self, from: Option<ReplicaId>, to: ReplicaId, ask: What) -> Bytes {
        Question { history: self.history, what: Asked::Replica { from, to, ask } }.encode()
    }
}

/// Tells the process that a node is in what there is in this one, and hears the same from it.
///
/// # Errors
/// When it does not answer, or does not understand.
pub(super) async fn tell(
    lines: &Arc<KeptLines>,
    node: NodeId,
    history: HistoryId,
    report: Report,
) -> Result<Report, String> {
    match lines.ask(node, Question { history, what: Asked::Report(report) }.encode()).await? {
        Answer::Report(report) => Ok(report),
        Answer::None(why) => Err(why),
        _ => Err(mismatched().0),
    }
}

#[async_trait::async_trait]
impl Transport for Remote {
    fn neighbour(&self, id: ReplicaId) -> Option<Arc<dyn Answering>> {
        self.local.neighbour(id)
    }

    async fn ask(
        &self,
        from: Option<ReplicaId>,
        (to, node): (ReplicaId, &ReplicaNode),
        ask: Ask,
    ) -> Result<Told, Unreached> {
        if self.local.has(to) {
            return self.local.ask(from, (to, node), ask).await;
        }
        let question = self.question(from, to, What::Ask(ask));
        match self.lines.ask(node.node, question).await.map_err(Unreached)? {
            Answer::Told(told) => Ok(told),
            Answer::None(why) => Err(Unreached(why)),
            Answer::Installed(_) | Answer::Report(_) | Answer::Appended(_) => Err(mismatched()),
        }
    }

    async fn append_together(
        &self,
        from: ReplicaId,
        request: AppendRequest,
        mut targets: Vec<AppendTarget>,
    ) {
        // Version 0.4 knows no shared append, and keeps no line.
        let kept = targets.first().and_then(|target| self.lines.take(target.node.node));
        let Some(mut kept) = kept else {
            return append_to_each(self, from, request, targets).await;
        };
        let to = targets.iter().map(|target| target.id).collect();
        let what = Asked::SharedAppend { from, to, request };
        let question = Question { history: self.history, what }.encode();
        match shared_append::exchange(&mut *kept.line, question, &mut targets).await {
            Ok(Some(last)) => {
                self.lines.keep(kept);
                shared_append::deliver(last, &mut targets);
            }
            Ok(None) => {}
            Err(why) => {
                for target in targets {
                    let _ = target.answer.send(Err(Unreached(why.clone())));
                }
            }
        }
    }

    async fn send_snapshot(
        &self,
        from: ReplicaId,
        (to, node): (ReplicaId, &ReplicaNode),
        (vote, meta): (Vote, SnapshotMeta),
        mut chunks: Chunks,
    ) -> Result<Vote, Unreached> {
        if self.local.has(to) {
            return self.local.send_snapshot(from, (to, node), (vote, meta), chunks).await;
        }
        let question = self.question(Some(from), to, What::Snapshot(vote, meta));
        let exchange = async {
            let mut line = self.lines.lay(node.node).await?;
            say(&mut *line, question).await?;
            while let Some(chunk) = chunks.recv().await {
                let chunk = chunk.map_err(|error| error.to_string())?;
                if let Err(error) = say(&mut *line, chunk).await {
                    // Most often it has said why it takes no more.
                    return hear_answer(&mut *line).await.map_err(|_| error);
                }
            }
            hear_answer(&mut *line).await
        };
        match exchange.await.map_err(Unreached)? {
            Answer::Installed(vote) => Ok(vote),
            Answer::None(why) => Err(Unreached(why)),
            Answer::Told(_) | Answer::Report(_) | Answer::Appended(_) => Err(mismatched()),
        }
    }
}

fn mismatched() -> Unreached {
    Unreached("a metadata replica answered something else".to_owned())
}

/// Answers the questions that come over a line, for the replicas of this process. What another one tells of itself is
/// `swapped` for what there is to tell of this one. After `closing`, no further question is awaited.
pub(super) async fn answer(
    local: &LocalTransport,
    clock: &dyn Clock,
    history: HistoryId,
    swapped: impl Fn(Report) -> Report + Send,
    line: &mut dyn Line,
    closing: impl Future<Output = ()> + Send,
) -> Result<(), String> {
    let mut closing = std::pin::pin!(closing);
    let mut has_invited = false;
    let mut next = hear(line, QUESTION_MAX_BYTES).await?;
    let mut shared_appends = SharedAppends::new(local, clock);
    while let Some(text) = next {
        let asked = Question::decode(text).and_then(|question| match question.history == history {
            true => Ok(question.what),
            false => Err(format!("metadata is of history {history} here")),
        });
        match asked {
            Ok(Asked::Report(report)) => {
                say(line, Answer::Report(swapped(report)).encode()).await?
            }
            Ok(Asked::SharedAppend { from, to, request }) => {
                shared_appends.answer(line, from, to, request).await?;
            }
            Ok(Asked::Replica { from, to, ask }) => {
                let carries_snapshot = matches!(ask, What::Snapshot(..));
                let answer = reply(local, line, from, to, ask).await;
                // The chunks of a snapshot may still follow a refusal, and must not be taken for questions.
                let is_last = carries_snapshot || answer.is_err();
                let answer = answer.unwrap_or_else(|Unreached(why)| Answer::None(why));
                say(line, answer.encode()).await?;
                if is_last {
                    break;
                }
            }
            Err(why) => return say(line, Answer::None(why).encode()).await,
        }
        if !std::mem::replace(&mut has_invited, true) {
            kept::invite(line).await?;
        }
        next = tokio::select! {
            biased;
            () = &mut closing => None,
            next = hear(line, QUESTION_MAX_BYTES) => next?,
        };
    }
    Ok(())
}

async fn reply(
    local: &LocalTransport,
    line: &mut dyn Line,
    from: Option<ReplicaId>,
    to: ReplicaId,
    ask: What,
) -> Result<Answer, Unreached> {
    let replica = local.find(to)?;
    match ask {
        // The asker may have newer entries, and follow this leader only for a heartbeat that names none of its own. It
        // would take the answers of a second history for true ones. It asks again, and its log soon settles the doubt.
        What::Ask(Ask::Propose(_)) if replica.may_be_old_copy() => {
            Ok(Answer::Told(Told::Proposed(Proposed::NotHere)))
        }
        What::Ask(Ask::ReadIndex | Ask::WitnessedIndex(_)) if replica.may_be_old_copy() => {
            let why = "no other machine has agreed with its log since its start".to_owned();
            Ok(Answer::Told(Told::ReadIndex(ReadIndex::NotHere(why))))
        }
        What::Ask(ask) => replica.answer(from, ask).await.map(Answer::Told),
        What::Snapshot(vote, meta) => {
            let (chunks, taken) = mpsc::channel(1);
            tokio::select! {
                biased;
                vote = replica.take_snapshot((vote, meta), taken) => vote.map(Answer::Installed),
                never = feed(line, chunks) => match never {},
            }
        }
    }
}

/// Hands chunks over as they come. Who takes them knows the last one, and ends this.
async fn feed(line: &mut dyn Line, chunks: mpsc::Sender<io::Result<Bytes>>) -> ! {
    loop {
        let chunk = match hear(line, CHUNK_MAX_BYTES).await {
            Ok(Some(chunk)) => Ok(chunk),
            Ok(None) => Err(io::Error::other("the sender of a snapshot hung up")),
            Err(error) => Err(io::Error::other(error)),
        };
        let is_last = chunk.is_err();
        if chunks.send(chunk).await.is_err() || is_last {
            std::future::pending::<!>().await;
        }
    }
}
