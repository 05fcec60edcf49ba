//! Watches: a line for each, and another one from the last revision that was seen when it dies.

use std::ops::ControlFlow;
use std::sync::Arc;

use tokio::sync::mpsc;
use types::Revision;

use super::calls::Shared;
use super::message::{Answer, Question};
use super::{hear_answer, mismatched};
use crate::engine::closed;
use crate::line::Line;
use crate::{Event, Key, KvError, Watcher};

/// See [`Watcher`].
pub(super) struct RemoteWatcher {
    shared: Arc<Shared>,
    /// The next page waits here; what is behind it waits on the other node.
    pages: mpsc::Receiver<Result<Vec<Event>, KvError>>,
}

impl RemoteWatcher {
    pub(super) async fn open(
        shared: &Arc<Shared>,
        prefix: &Key,
        after: Revision,
    ) -> Result<Self, KvError> {
        let mut following = Following { shared: shared.clone(), prefix: prefix.clone(), after };
        let line = following.attach().await?;
        let (pages, taken) = mpsc::channel(1);
        let client = shared.clone();
        tokio::spawn(async move {
            tokio::select! {
                error = following.run(line, &pages) => {
                    // Whoever watches may have gone.
                    let _ = pages.send(Err(error)).await;
                }
                () = pages.closed() => {}
                () = client.closing() => {}
            }
        });
        Ok(Self { shared: shared.clone(), pages: taken })
    }
}

#[async_trait::async_trait]
impl Watcher for RemoteWatcher {
    async fn next(&mut self) -> Result<ControlFlow<(), Vec<Event>>, KvError> {
        let page = tokio::select! {
            biased;
            () = self.shared.closing() => return Ok(ControlFlow::Break(())),
            page = self.pages.recv() => page,
        };
        // It ends after an error, and only then.
        page.unwrap_or_else(|| Err(closed())).map(ControlFlow::Continue)
    }
}

/// Has the line.
struct Following {
    shared: Arc<Shared>,
    prefix: Key,
    /// Everything up to it was given.
    after: Revision,
}

impl Following {
    async fn attach(&self) -> Result<Box<dyn Line>, KvError> {
        let question = Question::Watch(self.prefix.clone(), self.after);
        match self.shared.ask(&question, self.shared.deadline()).await? {
            (Answer::Events(events), to) if events.is_empty() => Ok(to.line),
            _ => Err(mismatched()),
        }
    }

    /// Hands pages on until that is impossible; gives why.
    async fn run(
        &mut self,
        mut line: Box<dyn Line>,
        pages: &mpsc::Sender<Result<Vec<Event>, KvError>>,
    ) -> KvError {
        loop {
            match hear_answer(&mut *line).await {
                Ok(Ok(Answer::Events(events))) => {
                    self.after = events.last().map_or(self.after, |event| event.revision);
                    // Whoever watches has gone when this fails, and this ends.
                    let _ = pages.send(Ok(events)).await;
                    continue;
                }
                // That node has closed its store, or lost its way to it: the others have not.
                Ok(Ok(_) | Err(KvError::Unavailable(_))) => {}
                Ok(Err(error)) => return error,
                Err(why) => tracing::debug!(why, "a watch goes on at another node"),
            }
            line = loop {
                match self.attach().await {
                    Ok(line) => break line,
                    Err(error @ KvError::Unavailable(_)) if self.shared.is_closed() => {
                        return error;
                    }
                    // It has waited for a node, and waits again.
                    Err(KvError::Unavailable(_)) => {}
                    Err(error) => return error,
                }
            };
        }
    }
}
