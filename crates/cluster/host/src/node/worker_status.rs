//! The status of a background worker, as nodes send it to each other and as operators read it.

use std::time::Duration;

use runtime::{Activity, WorkerState, Workers};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The status of a background worker.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct WorkerStatus {
    /// Its name.
    pub name: String,
    /// What it does, in one sentence.
    pub about: String,
    /// Its current activity.
    pub state: WorkerActivity,
    /// When that activity began, in milliseconds since 1970.
    pub since_ms: u64,
    /// The time until its next step, while it is idle or failed.
    pub next_step_in_ms: Option<u64>,
    /// Whether an operator has paused it; its last step may still be running.
    pub paused: bool,
    /// Steps completed since the process started.
    pub steps: u64,
    /// Steps among them that failed.
    pub errors: u64,
    /// The last failure, also after the worker has recovered.
    pub last_error: Option<String>,
    /// When that happened, in milliseconds since 1970.
    pub last_error_at_ms: Option<u64>,
    /// The unit of `done`, `rate_per_second` and `progress`; `null` if it counts nothing.
    pub unit: Option<String>,
    /// Units done since the process started.
    pub done: u64,
    /// Units per second over the last minute.
    pub rate_per_second: f64,
    /// Its position in the current round, if known.
    pub progress: Option<WorkerProgress>,
    /// The remaining time of that round at the current rate, if known.
    pub time_left_ms: Option<u64>,
}

/// What a worker is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WorkerActivity {
    /// A step is running or about to begin.
    Running,
    /// Its last step failed and will be retried.
    Failed,
    /// An operator has paused it.
    Paused,
    /// It has no work.
    // Also an activity of a later release, which must not make a peer's whole status unreadable.
    #[default]
    #[serde(other)]
    Idle,
}

/// A worker's position in a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WorkerProgress {
    /// Units done.
    pub done: u64,
    /// Units in the round.
    pub total: u64,
}

impl WorkerStatus {
    /// The status of the worker `name`.
    pub fn new(name: &str, state: &WorkerState) -> Self {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let (last_error_at_ms, last_error) =
            state.last_error.clone().map(|(at, text)| (at.0, text)).unzip();
        Self {
            name: name.to_owned(),
            about: state.about.to_owned(),
            state: state.activity.into(),
            since_ms: state.since.0,
            next_step_in_ms: match state.activity {
                Activity::Idle(left) | Activity::Failed(left) => Some(millis(left)),
                Activity::Running | Activity::Paused => None,
            },
            paused: state.paused,
            steps: state.steps,
            errors: state.errors,
            last_error,
            last_error_at_ms,
            unit: Some(state.gauge.unit.to_owned()).filter(|unit| !unit.is_empty()),
            done: state.gauge.done,
            rate_per_second: (state.rate * 100.0).round() / 100.0,
            progress: state.gauge.round.map(|(done, total)| WorkerProgress { done, total }),
            time_left_ms: state.time_left().map(millis),
        }
    }

    /// The status of each worker, in the order of their names.
    pub fn of_all(workers: &Workers) -> Vec<Self> {
        workers.states().iter().map(|(name, state)| Self::new(name, state)).collect()
    }
}

impl WorkerActivity {
    /// Every activity.
    pub const ALL: [Self; 4] = [Self::Running, Self::Idle, Self::Failed, Self::Paused];

    /// The word in JSON and in metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Idle => "idle",
            Self::Failed => "failed",
            Self::Paused => "paused",
        }
    }
}

impl From<Activity> for WorkerActivity {
    fn from(activity: Activity) -> Self {
        match activity {
            Activity::Running => Self::Running,
            Activity::Idle(_) => Self::Idle,
            Activity::Failed(_) => Self::Failed,
            Activity::Paused => Self::Paused,
        }
    }
}

#[cfg(test)]
mod tests {
    use runtime::Gauge;
    use serde_json::json;
    use types::UnixMillis;

    use super::*;

    #[test]
    fn the_message_between_nodes_is_golden() {
        let state = WorkerState {
            about: "Verifies.",
            activity: Activity::Failed(Duration::from_secs(2)),
            since: UnixMillis(5),
            paused: false,
            steps: 7,
            errors: 1,
            last_error: Some((UnixMillis(6), "no drive".to_owned())),
            gauge: Gauge { done: 9, round: None, unit: "" },
            rate: 1.234,
        };
        let message = json!({
            "name": "scrub", "about": "Verifies.", "state": "failed", "since_ms": 5, "next_step_in_ms": 2000,
            "paused": false, "steps": 7, "errors": 1, "last_error": "no drive", "last_error_at_ms": 6, "unit": null,
            "done": 9, "rate_per_second": 1.23, "progress": null, "time_left_ms": null,
        });
        let status = WorkerStatus::new("scrub", &state);
        assert_eq!(json!(status), message);
        assert_eq!(serde_json::from_value::<WorkerStatus>(message).expect("parses"), status);
    }
}
