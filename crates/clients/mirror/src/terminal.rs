//! Asks the operator before a large share of the target is removed.

use std::time::Duration;

use tokio::sync::Mutex;
use tokio::task::JoinHandle;

use crate::run::MirrorJob;

/// A watch may run unattended in a terminal. Without an answer it goes on copying, and asks again after its next pass.
const WATCH_PATIENCE: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Terminal(Mutex<TerminalState>);

#[derive(Default)]
struct TerminalState {
    /// A read cannot be cancelled, so the next question takes it over.
    pending: Option<JoinHandle<String>>,
    /// A refusal holds for the rest of the run.
    has_refused: bool,
}

fn read_line() -> String {
    std::io::stdin().lines().next().and_then(Result::ok).unwrap_or_default()
}

impl Terminal {
    pub(crate) async fn agrees(&self, job: &MirrorJob, question: &str) -> bool {
        let mut state = self.0.lock().await;
        if state.has_refused {
            return false;
        }
        // A late answer belongs to other figures.
        drop(state.pending.take_if(|it| it.is_finished()));
        job.progress.prompt(&format!("{question} Type yes or no."));
        let line = state.pending.get_or_insert_with(|| tokio::task::spawn_blocking(read_line));
        let answer = match job.options.watch {
            Some(_) => runtime::timeout(&*job.clock, WATCH_PATIENCE, line).await,
            None => Some(line.await),
        };
        let Some(answer) = answer else { return false };
        let agrees = answer.is_ok_and(|it| it.trim().eq_ignore_ascii_case("yes"));
        *state = TerminalState { pending: None, has_refused: !agrees };
        agrees
    }
}
