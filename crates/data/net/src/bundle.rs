//! Carries the small questions that many requests have for one node in one call.
//!
//! A call costs far more than the bytes of a small shard. So questions gather while the last bundle is under way, as writes do
//! behind a sync. The other node runs each as if it were a call of its own, and sends answers as they come: a hanging drive
//! holds up no other. A node of version 0.2 refuses a bundle, and then gets single calls for a while.
//!
//! ```text
//! bundle, answers   0xFFFFFFFF, which no head is long; then parts
//! part              number of the question (2), count of its messages (2), each: length (4), bytes
//! ```

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use runtime::Clock;
use tokio::sync::oneshot;

use crate::limits::{BUNDLE_BYTES, BUNDLE_QUESTIONS, BUNDLE_WAIT, UNBUNDLED_FOR};
use crate::link::{Call, Link, LinkError, Message, cut};

const MARK: [u8; 4] = [0xFF; 4];

/// All messages of the other side, or the failure of the call.
type Heard = Result<Vec<Bytes>, LinkError>;

struct Question {
    messages: Vec<Message>,
    asker: oneshot::Sender<Heard>,
}

/// Gathers the questions of one kind for one node.
pub(crate) struct Bundler {
    link: Arc<dyn Link>,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    waiting: VecDeque<Question>,
    is_sending: bool,
    /// Set when the node has refused a bundle, on the monotonic clock.
    single_until: Duration,
}

impl Bundler {
    pub(crate) fn new(link: Arc<dyn Link>, clock: Arc<dyn Clock>) -> Arc<Self> {
        Arc::new(Self { link, clock, state: Mutex::default() })
    }

    /// Says `messages`, and gives all that the node answers. Both must be short.
    pub(crate) async fn ask(self: &Arc<Self>, messages: Vec<Message>) -> Heard {
        let (asker, answer) = oneshot::channel();
        let starts = {
            let mut state = self.state.lock();
            state.waiting.push_back(Question { messages, asker });
            !std::mem::replace(&mut state.is_sending, true)
        };
        if starts {
            tokio::spawn(self.clone().send_all());
        }
        answer.await.unwrap_or_else(|_| Err(cut("no answer")))
    }

    async fn send_all(self: Arc<Self>) {
        loop {
            tokio::task::yield_now().await;
            let Some((questions, has_more)) = self.take() else { return };
            let carrying = tokio::spawn(self.clone().carry(questions));
            if !has_more {
                runtime::timeout(&*self.clock, BUNDLE_WAIT, carrying).await;
            }
        }
    }

    /// The next bundle, and whether it left questions behind.
    fn take(&self) -> Option<(Vec<Question>, bool)> {
        let (mut state, mut questions, mut bytes) = (self.state.lock(), Vec::new(), 0);
        while questions.len() < BUNDLE_QUESTIONS && bytes < BUNDLE_BYTES {
            let Some(question) = state.waiting.pop_front() else { break };
            if !question.asker.is_closed() {
                bytes += question.messages.iter().map(Message::len_bytes).sum::<usize>();
                questions.push(question);
            }
        }
        state.is_sending = !questions.is_empty();
        state.is_sending.then(|| (questions, !state.waiting.is_empty()))
    }

    async fn carry(self: Arc<Self>, questions: Vec<Question>) {
        let is_single = self.clock.monotonic() < self.state.lock().single_until;
        let mut open: Vec<_> = questions.into_iter().map(Some).collect();
        if open.len() > 1 && !is_single {
            match self.carry_together(&mut open).await {
                Ok(true) => return,
                Ok(false) => {
                    self.state.lock().single_until = self.clock.monotonic() + UNBUNDLED_FOR
                }
                Err(error) => {
                    for question in open.into_iter().flatten() {
                        let _ = question.asker.send(Err(error.clone()));
                    }
                    return;
                }
            }
        }
        join_all(open.into_iter().flatten().map(|question| self.carry_alone(question))).await;
    }

    async fn carry_alone(&self, Question { messages, mut asker }: Question) {
        let exchange = async {
            let mut call = self.begin(messages).await?;
            let mut heard = Vec::new();
            while let Some(message) = call.receive().await? {
                heard.push(message);
            }
            Ok(heard)
        };
        tokio::select! {
            biased;
            heard = exchange => drop(asker.send(heard)),
            () = asker.closed() => {}
        }
    }

    /// Takes each question out of `open` that it has answered. False: the node knows no bundles, and has done nothing.
    async fn carry_together(&self, open: &mut [Option<Question>]) -> Result<bool, LinkError> {
        let mut bundle = marked();
        for (number, question) in open.iter().flatten().enumerate() {
            put_part(&mut bundle, number, question.messages.iter().cloned());
        }
        let Some(call) = while_awaited(open, self.begin(vec![bundle])).await else {
            return Ok(true);
        };
        let mut call = call?;
        while let Some(message) = while_awaited(open, call.receive()).await.transpose()?.flatten() {
            let Some(parts) = parts(&message) else { return Ok(false) };
            for (number, heard) in parts? {
                if let Some(question) = open.get_mut(number).and_then(Option::take) {
                    let _ = question.asker.send(Ok(heard));
                }
            }
        }
        Ok(true)
    }

    async fn begin(&self, messages: Vec<Message>) -> Result<Box<dyn Call>, LinkError> {
        let mut call = self.link.open_brief().await?;
        for message in messages {
            // A node that has ended the call says why in its answer.
            match call.send_with_next(message).await {
                Err(LinkError::Cut(_)) => break,
                sent => sent?,
            }
        }
        call.finish();
        Ok(call)
    }
}

/// The result of `work`; `None` when all askers that are left have given up. With none left, the call is read to its end.
async fn while_awaited<T>(
    open: &mut [Option<Question>],
    work: impl Future<Output = T>,
) -> Option<T> {
    let is_answered = open.iter().all(Option::is_none);
    let abandoned = async {
        for question in open.iter_mut().flatten() {
            question.asker.closed().await;
        }
    };
    tokio::select! {
        biased;
        done = work => Some(done),
        () = abandoned, if !is_answered => None,
    }
}

fn marked() -> Message {
    Message { pieces: vec![Bytes::from_static(&MARK)] }
}

fn put_part(to: &mut Message, number: usize, messages: impl ExactSizeIterator<Item = Message>) {
    let mut heads = BytesMut::with_capacity(4 + 4 * messages.len());
    heads.put_u16(number as u16);
    heads.put_u16(messages.len() as u16);
    to.pieces.push(heads.split().freeze());
    for message in messages {
        heads.put_u32(message.len_bytes() as u32);
        to.pieces.push(heads.split().freeze());
        to.pieces.extend(message.pieces);
    }
}

/// The messages of each question, with its number.
pub(crate) type Parts = Vec<(usize, Vec<Bytes>)>;

/// The parts of a message; `None` if it is no bundle.
pub(crate) fn parts(message: &Bytes) -> Option<Result<Parts, LinkError>> {
    let mut rest = message.starts_with(&MARK).then(|| message.slice(MARK.len()..))?;
    let mut read = || {
        let mut parts = Vec::new();
        while !rest.is_empty() {
            let (number, count) = (rest.try_get_u16().ok()?, rest.try_get_u16().ok()?);
            let mut next = |_| {
                let len = rest.try_get_u32().ok()? as usize;
                (len <= rest.len()).then(|| rest.split_to(len))
            };
            parts.push((usize::from(number), (0..count).map(&mut next).collect::<Option<_>>()?));
        }
        (parts.len() <= BUNDLE_QUESTIONS).then_some(parts)
    };
    Some(read().ok_or_else(|| cut("a malformed bundle")))
}

/// One question of a bundle, as the call that it stands for.
pub(crate) struct PartCall {
    asked: std::vec::IntoIter<Bytes>,
    said: Vec<Message>,
}

#[async_trait::async_trait]
impl Call for PartCall {
    async fn send(&mut self, message: Message) -> Result<(), LinkError> {
        if self.said.iter().chain([&message]).map(Message::len_bytes).sum::<usize>() > BUNDLE_BYTES
        {
            return Err(cut("an answer is too long for a bundle"));
        }
        self.said.push(message);
        Ok(())
    }

    fn finish(&mut self) {}

    async fn receive(&mut self) -> Result<Option<Bytes>, LinkError> {
        Ok(self.asked.next())
    }
}

/// Runs `converse` on all parts at once, and gives messages with the answers that are ready together.
pub(crate) fn answers<F: Future<Output = PartCall>>(
    parts: Parts,
    converse: impl Fn(PartCall) -> F,
) -> impl futures::Stream<Item = Message> {
    let begin = |(number, asked): (usize, Vec<Bytes>)| {
        let call = PartCall { asked: asked.into_iter(), said: Vec::new() };
        converse(call).map(move |call| (number, call.said))
    };
    let running: FuturesUnordered<_> = parts.into_iter().map(begin).collect();
    futures::stream::unfold(running, |mut running| async move {
        let (mut message, mut next) = (marked(), Some(running.next().await?));
        while let Some((number, said)) = next {
            put_part(&mut message, number, said.into_iter());
            let has_room = message.len_bytes() < BUNDLE_BYTES;
            next = has_room.then(|| running.next().now_or_never()).flatten().flatten();
        }
        Some((message, running))
    })
}

#[cfg(test)]
mod tests;
