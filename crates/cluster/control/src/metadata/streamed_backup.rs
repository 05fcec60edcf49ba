//! The request for a backup that the server sends to its client.

use std::fmt;

use futures::future::BoxFuture;
use serde_json::{Value, json};

use super::backup::{Backup, BackupJob};
use crate::handles::Control;
use crate::operation::{self, Operation as _, Progress, Refusal, Request};
use crate::transport::backup_stream::{ClientLink, ClientSink, StreamArguments};

/// The request. For the audit log and the rules of sites, it is a [`Backup`].
pub(crate) struct StreamRequest {
    pub(crate) arguments: StreamArguments,
    pub(crate) client: ClientLink,
}

impl fmt::Debug for StreamRequest {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("StreamBackup").field("retain_s", &self.arguments.retain_s).finish()
    }
}

impl Request for StreamRequest {
    fn name(&self) -> &'static str {
        Backup::NAME
    }

    fn is_polled(&self) -> bool {
        false
    }

    fn arguments(&self) -> Value {
        json!({ "file": "-", "retain_s": self.arguments.retain_s })
    }

    fn execute<'a>(
        self: Box<Self>,
        control: &'a Control,
        progress: &'a Progress,
    ) -> BoxFuture<'a, Result<Value, Refusal>> {
        Box::pin(async move {
            let mut sink = ClientSink { client: self.client, clock: &*control.runtime.clock };
            let job = BackupJob::streamed(&mut sink, self.arguments.retain_s);
            operation::reply_as_json(job.run(control, progress).await?)
        })
    }
}
