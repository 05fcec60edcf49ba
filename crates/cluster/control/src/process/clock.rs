//! Operations on the clock of this machine.

use std::convert::Infallible;

use runtime::{Clock as _, ProvenClock};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::{ErrorKind, UnixMillis};

use crate::handles::Control;
use crate::operation::{Operation, OperationError, Progress};

/// Shows the clock of the machine that receives the request.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct GetClock;

/// Confirms the clock of the machine that receives the request. Workers then remove what has expired by that clock.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ConfirmClock;

/// A machine's clock.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ClockStatus {
    /// The time that the clock shows, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub now_ms: UnixMillis,
    /// Workers remove only what expired before this time.
    #[schemars(with = "u64")]
    pub certain_ms: UnixMillis,
    /// False while the clock is far ahead or behind, and no time server, peer or operator has confirmed it.
    pub is_believed: bool,
}

/// The confirmation holds until the process ends, but was not stored.
#[derive(Debug, thiserror::Error)]
#[error("the clock is confirmed only until the server restarts: {0:#}")]
pub struct NotStored(anyhow::Error);

impl OperationError for NotStored {
    fn kind(&self) -> ErrorKind {
        ErrorKind::Unavailable
    }
}

impl Operation for GetClock {
    const NAME: &'static str = "get_clock";
    type Reply = ClockStatus;
    type Error = Infallible;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        Ok(control.clock.clock().into())
    }
}

impl Operation for ConfirmClock {
    const NAME: &'static str = "confirm_clock";
    type Reply = ClockStatus;
    type Error = NotStored;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        control.clock.confirm().await.map_err(NotStored)?;
        Ok(control.clock.clock().into())
    }
}

impl From<&ProvenClock> for ClockStatus {
    fn from(clock: &ProvenClock) -> Self {
        Self {
            now_ms: clock.now(),
            certain_ms: clock.certain(),
            is_believed: clock.doubtful().or(clock.lag()).is_none(),
        }
    }
}
