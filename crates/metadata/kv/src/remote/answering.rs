//! The process that has the records: answers what comes over a line.

use std::ops::ControlFlow;

use bytes::Bytes;
use types::Revision;

use super::message::{Answer, Question, encode_answer};
use super::{QUESTION_MAX_BYTES, mismatched};
use crate::engine::{Demand, Done};
use crate::line::{Line, hear, say};
use crate::{Key, Kv, KvError, Reader};

/// Answers what another process asks of `store`, over a line that it has laid
/// ([`Peers::open`](crate::line::Peers::open)), until it has hung up or heard all. The caller has made sure that it is a
/// node of the cluster: whoever speaks here can change every record. May be dropped when the line is dead.
pub async fn answer(store: &dyn Kv, mut line: Box<dyn Line>) {
    if let Err(error) = converse(store, &mut *line).await {
        tracing::debug!(error, "a question about metadata of another node was not answered");
    }
}

async fn converse(store: &dyn Kv, line: &mut dyn Line) -> Result<(), String> {
    let Some(text) = hear(line, QUESTION_MAX_BYTES).await? else { return Ok(()) };
    let question = match Question::decode(text) {
        Ok(question) => question,
        Err(why) => return reply(line, Err(KvError::Unavailable(why))).await,
    };
    let answer = match question {
        Question::Snapshot(life) => {
            let reader = match life {
                Some(life) => store.snapshot_for(life).await,
                None => store.snapshot().await,
            };
            match reader {
                Ok(reader) => return show(&*reader, line).await,
                Err(error) => Err(error),
            }
        }
        Question::Watch(prefix, after) => return watch(store, &prefix, after, line).await,
        question => once(store, question).await,
    };
    reply(line, answer).await
}

async fn reply(line: &mut dyn Line, answer: Result<Answer, KvError>) -> Result<(), String> {
    let text: Bytes = encode_answer(&answer);
    // It may be large, and sending takes as long as the other end likes.
    drop(answer);
    say(line, text).await
}

/// Answers what has one answer.
async fn once(store: &dyn Kv, question: Question) -> Result<Answer, KvError> {
    Ok(match question {
        Question::Get(keys) => Answer::Found(store.multi_get(&keys).await?),
        Question::GetFrom(floor, keys) => {
            let (found, floor) = store.multi_get_from(&keys, floor).await?;
            Answer::FoundFrom(floor, found)
        }
        Question::Scan(range, limit, direction) => {
            Answer::Page(store.scan(&range, limit, direction).await?)
        }
        Question::Change(demand) => Answer::Done(change(store, demand).await?),
        Question::Sessions => Answer::Sessions(store.sessions().await?),
        Question::Revision => Answer::Revision(store.revision().await?),
        Question::Status => Answer::Status(store.status().await?),
        Question::Snapshot(_) | Question::Watch(..) => return Err(mismatched()),
    })
}

async fn change(store: &dyn Kv, demand: Demand) -> Result<Done, KvError> {
    match demand {
        Demand::Commit { id, batch } => store.commit(id, batch).await.map(Done::Outcome),
        Demand::OpenSession { id, label, now } => {
            store.open_session(id, &label, now).await.map(|()| Done::Unit)
        }
        Demand::ReportOldestRead { id, oldest } => {
            store.report_oldest_read(id, oldest).await.map(|()| Done::Unit)
        }
        Demand::EndSession { id } => store.end_session(id).await.map(Done::Revision),
    }
}

/// Reads of a snapshot, for as long as the line lasts.
async fn show(reader: &dyn Reader, line: &mut dyn Line) -> Result<(), String> {
    reply(line, Ok(Answer::Revision(reader.revision()))).await?;
    while let Some(text) = hear(line, QUESTION_MAX_BYTES).await? {
        let answer = match Question::decode(text) {
            Ok(Question::Get(keys)) => reader.multi_get(&keys).await.map(Answer::Found),
            Ok(Question::Scan(range, limit, direction)) => {
                reader.scan(&range, limit, direction).await.map(Answer::Page)
            }
            Ok(_) => Err(mismatched()),
            Err(why) => Err(KvError::Unavailable(why)),
        };
        reply(line, answer).await?;
    }
    Ok(())
}

/// Hands on what a watcher sees, page by page, as fast as the other end takes it.
async fn watch(
    store: &dyn Kv,
    prefix: &Key,
    after: Revision,
    line: &mut dyn Line,
) -> Result<(), String> {
    let mut watcher = match store.watch(prefix, after).await {
        Ok(watcher) => watcher,
        Err(error) => return reply(line, Err(error)).await,
    };
    reply(line, Ok(Answer::Events(Vec::new()))).await?;
    loop {
        let next = tokio::select! {
            next = watcher.next() => next,
            // Nothing is said to a watch: it has hung up.
            _ = line.receive() => return Ok(()),
        };
        match next {
            Ok(ControlFlow::Continue(events)) => reply(line, Ok(Answer::Events(events))).await?,
            Ok(ControlFlow::Break(())) => return reply(line, Ok(Answer::Closed)).await,
            Err(error) => return reply(line, Err(error)).await,
        }
    }
}
