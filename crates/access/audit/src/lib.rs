//! The audit log: decisions, failed authentications and operators' changes as JSON lines.
//!
//! The request's thread formats a line and appends it to a bounded queue. One task writes the queue to a file, a stream or a webhook,
//! and retries until that succeeds. A destination that stays slow therefore costs lines and never delays a request; the log says how many.
//!
//! Not here: the events (`tenancy::audit`), the flags (crate `undercroft`), and the access logs of buckets (crate `bucket-logs`).

mod destination;
mod line;
mod queue;
mod scope;
#[cfg(test)]
mod tests;
mod writer;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use logging::FileRotation;
use outbound::{OutboundClient, OutboundError};
use runtime::disk::Disk;
use runtime::{Clock, timeout};
use tenancy::audit::{AuditEvent, AuditSink, AuthenticationFailure, ChangeEvent};
use tokio::task::JoinHandle;

pub use destination::AuditDestination;
use destination::OpenDestination;
use line::AuditLine;
use queue::{LinePriority, LineQueue};
pub use scope::AuditScope;

/// The longest wait for the destination at shutdown.
const CLOSE_LIMIT: Duration = Duration::from_secs(5);

/// The settings of an [`AuditLog`].
#[derive(Clone, Debug)]
pub struct AuditOptions {
    /// The receiver of the lines.
    pub destination: AuditDestination,
    /// The decisions that get a line.
    pub scope: AuditScope,
    /// Applies to a file.
    pub rotation: Option<FileRotation>,
    /// The file with a webhook's bearer token. Each call reads it again.
    pub token_file: Option<PathBuf>,
}

/// The settings of the audit log cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The file cannot be opened.
    #[error("the audit log cannot be opened: {0}; name another with --audit-log")]
    File(std::io::Error),
    /// The guard refuses the webhook.
    #[error("the webhook of --audit-log is refused: {0}")]
    Webhook(OutboundError),
    /// The token's file cannot be used.
    #[error("`audit-token-file` cannot be used: {0}")]
    TokenFile(std::io::Error),
    /// A token is set for a destination that takes none.
    #[error("`audit-token-file` is for a webhook; give --audit-log a URL, or remove the setting")]
    NoWebhook,
}

/// A running audit log. Call [`Self::close`] before the process exits.
pub struct AuditLog {
    sink: Arc<QueueSink>,
    writer: JoinHandle<()>,
    clock: Arc<dyn Clock>,
}

impl AuditLog {
    /// Opens the destination and starts the task that writes to it. Does not contact a webhook.
    ///
    /// # Errors
    /// [`OpenError`].
    pub fn start(
        options: &AuditOptions,
        client: &OutboundClient,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, OpenError> {
        let destination = OpenDestination::open(options, client, disk, clock.clone())?;
        let queue = Arc::new(LineQueue::new());
        let writer = tokio::spawn(writer::run(queue.clone(), destination, clock.clone()));
        Ok(Self { sink: Arc::new(QueueSink { queue, scope: options.scope }), writer, clock })
    }

    /// The receiver for the gate and the listeners.
    pub fn sink(&self) -> Arc<dyn AuditSink> {
        self.sink.clone()
    }

    /// Writes the queued lines, and gives up after five seconds.
    pub async fn close(mut self) {
        self.sink.queue.close();
        if timeout(&*self.clock, CLOSE_LIMIT, &mut self.writer).await.is_none() {
            self.writer.abort();
            let lost = self.sink.queue.undelivered();
            tracing::error!(lost, "the audit log has lost its last lines: check its destination");
        }
    }
}

struct QueueSink {
    queue: Arc<LineQueue>,
    scope: AuditScope,
}

impl AuditSink for QueueSink {
    fn record(&self, event: &AuditEvent<'_>) {
        if self.scope.includes(event.action, event.is_allowed) {
            let is_change = event.is_allowed && scope::is_change(event.action);
            let priority = if is_change { LinePriority::Change } else { LinePriority::Usual };
            self.queue.push(priority, &AuditLine::decision(event).to_json());
        }
    }

    fn record_failure(&self, failure: &AuthenticationFailure<'_>) {
        self.queue.push(LinePriority::Usual, &AuditLine::failure(failure).to_json());
    }

    fn record_change(&self, change: &ChangeEvent<'_>) {
        self.queue.push(LinePriority::Operator, &AuditLine::change(change).to_json());
    }
}
