//! The appends to one follower in another process: one at a time on a fast line, overlapped on a slow one.
//!
//! Each append is a call of its own, so one may overtake another. The follower then reports a conflict, which says nothing
//! about its log. The pipeline ends without passing it on, and the library resumes behind the last acknowledged entry.
//! Appends start some time apart and never behind a large one, which makes that rare.
//!
//! The library dates a response by the earliest append that ends at the same entry. So the answer to one append never
//! confirms a read through a later, empty one.

use std::collections::VecDeque;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{BoxStream, FuturesOrdered, StreamExt as _};
use openraft::EntryPayload;

use super::network::{Connection, Failed};
use super::round_trips::FAR;
use super::transport::{AppendAnswer, AppendRequest, AppendResult, last_of};
use super::types::{Entry, LogId};

/// Most appends that start within one round trip.
const APPENDS_PER_ROUND_TRIP: u32 = 16;
/// Most appends without an answer.
const IN_FLIGHT_MAX: usize = 32;
/// An append with more payload is answered before the next one starts.
const LARGE_BYTES: usize = 64 << 10;

type Response = Result<AppendResult, Failed>;

/// Sends `requests`, and yields their results in order.
pub(super) fn stream<'a>(
    connection: &'a Connection,
    requests: BoxStream<'static, AppendRequest>,
) -> BoxStream<'a, Response> {
    let pipeline = Pipeline {
        connection,
        requests,
        has_more: true,
        in_flight: VecDeque::new(),
        answers: FuturesOrdered::new(),
    };
    let responses = futures::stream::unfold(pipeline, |mut pipeline| async move {
        let response = pipeline.next().await?;
        Some((response, pipeline))
    });
    responses.boxed()
}

struct Pipeline<'a> {
    connection: &'a Connection,
    requests: BoxStream<'static, AppendRequest>,
    has_more: bool,
    in_flight: VecDeque<SentAppend>,
    /// One for each of `in_flight`.
    answers: FuturesOrdered<BoxFuture<'a, Result<AppendAnswer, Failed>>>,
}

struct SentAppend {
    prev: Option<LogId>,
    last: Option<LogId>,
    /// On the monotonic clock.
    sent_at: Duration,
    is_large: bool,
    /// Set if it started before its predecessor was answered.
    may_overtake: bool,
}

impl Pipeline<'_> {
    async fn next(&mut self) -> Option<Response> {
        loop {
            let pause = self.pause();
            let clock = &self.connection.clock;
            let requests = &mut self.requests;
            let request = async move {
                if let Some(pause) = pause.filter(|pause| !pause.is_zero()) {
                    clock.sleep(pause).await;
                }
                requests.next().await
            };
            tokio::select! {
                biased;
                Some(answer) = self.answers.next() => return self.settle(answer),
                request = request, if pause.is_some() => match request {
                    Some(request) => self.send(request),
                    None => self.has_more = false,
                },
                else => return None,
            }
        }
    }

    /// The time until the next append may start; `None` if none may before an answer.
    fn pause(&self) -> Option<Duration> {
        if !self.has_more {
            return None;
        }
        let Some(newest) = self.in_flight.back() else { return Some(Duration::ZERO) };
        let round_trip = self.connection.round_trip();
        if round_trip < FAR || newest.is_large || self.in_flight.len() >= IN_FLIGHT_MAX {
            return None;
        }
        let due = newest.sent_at + round_trip / APPENDS_PER_ROUND_TRIP;
        Some(due.saturating_sub(self.connection.clock.monotonic()))
    }

    fn send(&mut self, request: AppendRequest) {
        self.in_flight.push_back(SentAppend {
            prev: request.prev_log_id,
            last: last_of(&request),
            sent_at: self.connection.clock.monotonic(),
            is_large: request.entries.iter().map(payload_bytes).sum::<usize>() > LARGE_BYTES,
            may_overtake: !self.in_flight.is_empty(),
        });
        let committed = request.leader_commit;
        self.answers.push_back(Box::pin(self.connection.append(request, committed)));
    }

    /// Takes the answer to the oldest append, and gives the library's response; `None` ends the stream.
    fn settle(&mut self, answer: Result<AppendAnswer, Failed>) -> Option<Response> {
        let sent = self.in_flight.pop_front()?;
        match answer {
            Ok(AppendAnswer::Success) => Some(Ok(Ok(sent.last))),
            Ok(AppendAnswer::Conflict) if sent.may_overtake => {
                self.end();
                None
            }
            other => {
                self.end();
                Some(other.and_then(|answer| Ok(answer.into_result(sent.prev, sent.last)?)))
            }
        }
    }

    fn end(&mut self) {
        self.has_more = false;
        self.in_flight.clear();
        self.answers = FuturesOrdered::new();
    }
}

fn payload_bytes(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(payload) => payload.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}

#[cfg(test)]
mod tests;
