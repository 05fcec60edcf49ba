//! The receivers of lines: a file, a standard stream, or a webhook.

use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use logging::{BatchWriter, LogDestination};
use outbound::webhook::{BearerToken, ReplyWait, WebhookError, WebhookMessage, WebhookSender};
use outbound::{CallLimits, OutboundClient, TargetUrl};
use parking_lot::Mutex;
use runtime::disk::Disk;
use runtime::{BlockingPool, Clock, off_the_runtime};

use crate::{AuditOptions, OpenError};

const WEBHOOK_LIMITS: CallLimits =
    CallLimits { deadline: Duration::from_secs(10), reply_max_bytes: 1 << 20 };
/// The statuses that object to the lines themselves, so that a retry would block all later lines.
const REJECTIONS: [u16; 3] = [400, 413, 422];

/// The value of `--audit-log`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuditDestination {
    /// A file, standard output or standard error.
    Local(LogDestination),
    /// A URL that takes batches by POST.
    Webhook(TargetUrl),
}

impl FromStr for AuditDestination {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.contains("://") {
            return text.parse::<TargetUrl>().map(Self::Webhook).map_err(|error| error.to_string());
        }
        match text.parse() {
            Ok(LogDestination::Journald(_)) | Err(_) => {
                Err("expected stdout, stderr, the path of a file, or the URL of a webhook"
                    .to_owned())
            }
            Ok(local) => Ok(Self::Local(local)),
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum WriteFailure {
    #[error("{0}")]
    Passing(String),
    #[error("the webhook rejects a batch with status {0}")]
    Rejected(u16),
}

fn passing(error: impl ToString) -> WriteFailure {
    WriteFailure::Passing(error.to_string())
}

pub(crate) enum OpenDestination {
    /// A write that hangs holds only the pool's thread, which a shutdown abandons.
    Local(Arc<Mutex<BatchWriter>>, BlockingPool),
    Webhook(Box<WebhookSender>),
}

impl OpenDestination {
    pub(crate) fn open(
        options: &AuditOptions,
        client: &OutboundClient,
        disk: Arc<dyn Disk>,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, OpenError> {
        match (&options.destination, options.token_file.clone()) {
            (AuditDestination::Local(_), Some(_)) => Err(OpenError::NoWebhook),
            (AuditDestination::Local(place), None) => {
                let out = off_the_runtime(|| BatchWriter::open(place, options.rotation));
                let out = Arc::new(Mutex::new(out.map_err(OpenError::File)?));
                Ok(Self::Local(out, BlockingPool::new(clock, 1)))
            }
            (AuditDestination::Webhook(url), token_file) => {
                client.guard().check(url.endpoint()).map_err(OpenError::Webhook)?;
                let token = token_file.map(|path| BearerToken::in_file(disk, path));
                let token = token.transpose().map_err(OpenError::TokenFile)?;
                let webhook =
                    WebhookSender::new(client.clone(), url.clone(), "application/x-ndjson", token);
                Ok(Self::Webhook(Box::new(webhook)))
            }
        }
    }

    /// Writes whole `lines`. After a failure, `lines` begins with the first line that was not written in full.
    pub(crate) async fn write(&self, lines: &mut Bytes) -> Result<(), WriteFailure> {
        let (out, pool) = match self {
            Self::Webhook(webhook) => return post(webhook, lines.clone()).await,
            Self::Local(out, pool) => (out.clone(), pool),
        };
        let all = lines.clone();
        let written = pool.run(move || {
            let mut rest = &all[..];
            let result = out.lock().write(&mut rest);
            let last_end = all[..all.len() - rest.len()].iter().rposition(|byte| *byte == b'\n');
            (result, last_end.map_or(0, |end| end + 1))
        });
        let (result, whole_bytes) = written.await.map_err(passing)?;
        lines.advance(whole_bytes);
        result.map_err(passing)
    }
}

async fn post(webhook: &WebhookSender, lines: Bytes) -> Result<(), WriteFailure> {
    let sent = webhook.deliver(WebhookMessage::new(lines), ReplyWait::Whole(WEBHOOK_LIMITS)).await;
    sent.map_err(|error| match error {
        WebhookError::TokenFile(error) => passing(OpenError::TokenFile(error)),
        WebhookError::Outbound(error) => passing(error),
        WebhookError::Status(_, status) => match status.as_u16() {
            status if REJECTIONS.contains(&status) => WriteFailure::Rejected(status),
            status => passing(format_args!("the webhook answers with status {status}")),
        },
    })
}
