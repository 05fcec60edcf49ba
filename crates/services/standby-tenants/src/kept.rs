//! The operators' orders for queues that a rejoin has set aside.

use events::{EventError, EventQueue};
use kv::KvError;
use standby::{Kept, KeptCause, PartError};
use types::{ErrorKind, QueueName};

use crate::TenantsConfig;

/// The id of a kept queue is this and its hidden name.
const KEPT_PREFIX: &str = "queue-";

impl TenantsConfig {
    pub(crate) async fn kept(&self) -> Result<Vec<Kept>, KvError> {
        let shown = |queue: EventQueue| {
            let kept = queue.kept?;
            Some(Kept {
                id: format!("{KEPT_PREFIX}{}", queue.name),
                kind: "queue".to_owned(),
                name: kept.name.to_string(),
                account: queue.tenant,
                cause: KeptCause::Unsent,
                size_bytes: None,
                kept_at: kept.kept_at_ms,
                expires_at: None,
            })
        };
        Ok(self.events.kept_queues().await?.into_iter().filter_map(shown).collect())
    }

    pub(crate) async fn recover(&self, kept: &Kept, name: &str) -> Result<(), PartError> {
        let name =
            QueueName::new(name).map_err(|error| PartError::new(ErrorKind::Invalid, error))?;
        if tenancy::site::refusal(&*self.kv).await?.is_some() {
            let message = "only a primary hands out messages, so the queue stays kept: switch over to this site, \
                           and recover it then";
            return Err(PartError::new(ErrorKind::Conflict, message));
        }
        match self.events.recover_queue(kept.account, hidden_name(kept), &name).await {
            Err(EventError::Exists(name)) => {
                let message = format!("the tenant has a queue {name}: give another name with --as");
                Err(PartError::new(ErrorKind::Conflict, message))
            }
            outcome => outcome.map_err(part_error),
        }
    }

    pub(crate) async fn discard(&self, kept: &Kept) -> Result<(), PartError> {
        self.events.discard_queue(kept.account, hidden_name(kept)).await.map_err(part_error)
    }
}

fn hidden_name(kept: &Kept) -> &str {
    kept.id.strip_prefix(KEPT_PREFIX).unwrap_or(&kept.id)
}

fn part_error(error: EventError) -> PartError {
    PartError::new(error.kind(), error)
}
