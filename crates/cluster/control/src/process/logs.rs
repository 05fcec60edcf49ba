//! Operations on the log filter of this process.

use logging::{InvalidFilter, LevelControl};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::ErrorKind;

use crate::handles::Control;
use crate::operation::{Operation, OperationError, Progress};

/// Shows the log filter of the server that receives the request.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct GetLogLevel;

/// Replaces the log filter of the server that receives the request, until that server restarts.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SetLogLevel {
    /// A level, and levels for modules: `info,kv_raft=debug`.
    pub filter: String,
}

/// The log filter of a server.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct LogLevel {
    /// The filter in force.
    pub filter: String,
    /// The filter with which the server started.
    pub configured: String,
}

/// The filter stays as it is.
#[derive(Debug, thiserror::Error)]
pub enum LogLevelError {
    /// The new filter does not parse.
    #[error("the log filter stays as it is")]
    Filter(#[from] InvalidFilter),
    /// The process has not started its log.
    #[error("this process has no log")]
    NoLog,
}

impl OperationError for LogLevelError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Filter(_) => ErrorKind::Invalid,
            Self::NoLog => ErrorKind::Internal,
        }
    }
}

impl Operation for GetLogLevel {
    const NAME: &'static str = "get_log_level";
    type Reply = LogLevel;
    type Error = LogLevelError;

    async fn run(self, _: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        logging::level_control().map(LogLevel::from).ok_or(LogLevelError::NoLog)
    }
}

impl Operation for SetLogLevel {
    const NAME: &'static str = "set_log_level";
    type Reply = LogLevel;
    type Error = LogLevelError;

    async fn run(self, _: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let level = logging::level_control().ok_or(LogLevelError::NoLog)?;
        level.set(self.filter.parse()?);
        Ok(level.into())
    }
}

impl From<&LevelControl> for LogLevel {
    fn from(level: &LevelControl) -> Self {
        Self { filter: level.current().to_string(), configured: level.configured().to_string() }
    }
}
