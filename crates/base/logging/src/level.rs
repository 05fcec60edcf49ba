//! Applies a [`LogFilter`], and replaces it while the server runs.
//!
//! `tracing` caches the verdict at each call site and a change rebuilds that cache, so an event neither reads the filter nor takes its lock.

use parking_lot::Mutex;
use tracing::Metadata;
use tracing::subscriber::Interest;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::Context;
use tracing_subscriber::{Layer, Registry, reload};

use crate::destination::{AccessLog, LogDestination};
use crate::filter::LogFilter;

/// Libraries whose messages repeat ours or report clients' mistakes as errors. A filter that names one of them lifts its limit.
const QUIET: [(&str, LevelFilter); 5] = [
    ("hyper", LevelFilter::WARN),
    ("hyper_util", LevelFilter::WARN),
    ("fjall", LevelFilter::WARN),
    ("lsm_tree", LevelFilter::WARN),
    // Health and the engine report elections and silent replicas.
    ("openraft", LevelFilter::ERROR),
];

/// Logs an error for each call to a replica that has stopped, also at a clean shutdown. The engine reports real failures.
const STOPPED_REPLICA: &str = "openraft::raft::raft_inner";

type ReloadableTargets = reload::Layer<Targets, Registry>;

/// The bounds that `--access-log` sets for the level of access lines.
pub(crate) struct AccessLevel {
    targets: &'static [&'static str],
    least: LevelFilter,
    most: LevelFilter,
}

impl AccessLevel {
    pub(crate) fn new(access: Option<&AccessLog>, targets: &'static [&'static str]) -> Self {
        let (least, most) = match access {
            None | Some(AccessLog::To(LogDestination::Stderr)) => {
                (LevelFilter::OFF, LevelFilter::TRACE)
            }
            Some(AccessLog::To(_)) => (LevelFilter::INFO, LevelFilter::TRACE),
            Some(AccessLog::Off) => (LevelFilter::OFF, LevelFilter::OFF),
        };
        Self { targets, least, most }
    }
}

/// Reads and replaces the filter of a running process.
pub struct LevelControl {
    configured: LogFilter,
    current: Mutex<LogFilter>,
    access: AccessLevel,
    handle: reload::Handle<Targets, Registry>,
}

impl LevelControl {
    pub(crate) fn new(filter: LogFilter, access: AccessLevel) -> (ReloadableTargets, Self) {
        let (layer, handle) = reload::Layer::new(targets(&filter, &access));
        (layer, Self { current: Mutex::new(filter.clone()), configured: filter, access, handle })
    }

    /// The filter with which the process started.
    pub fn configured(&self) -> &LogFilter {
        &self.configured
    }

    /// The filter in force.
    pub fn current(&self) -> LogFilter {
        self.current.lock().clone()
    }

    /// Replaces the filter until the process ends.
    pub fn set(&self, filter: LogFilter) {
        let mut current = self.current.lock();
        // This fails only when the subscriber is gone, and the global one never is.
        if self.handle.reload(targets(&filter, &self.access)).is_ok() {
            *current = filter;
        }
    }
}

/// A later entry for a target replaces an earlier one.
fn targets(filter: &LogFilter, access: &AccessLevel) -> Targets {
    let access_level = |target| filter.level_of(target).clamp(access.least, access.most);
    Targets::new()
        .with_default(filter.default)
        .with_targets(QUIET.map(|(target, limit)| (target, limit.min(filter.level_of(target)))))
        .with_target(STOPPED_REPLICA, LevelFilter::OFF)
        .with_targets(filter.modules.clone())
        .with_targets(access.targets.iter().map(|target| (*target, access_level(target))))
        .with_target(runtime::SPANS, LevelFilter::OFF)
}

/// Forwards only the questions about call sites: [`reload::Layer`] itself would take its lock twice for each event.
pub(crate) struct CallsiteFilter(pub(crate) ReloadableTargets);

impl Layer<Registry> for CallsiteFilter {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        self.0.register_callsite(metadata)
    }

    fn enabled(&self, metadata: &Metadata<'_>, context: Context<'_, Registry>) -> bool {
        self.0.enabled(metadata, context)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        self.0.max_level_hint()
    }
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    const ACCESS: &str = "api_s3::access";

    fn enables(filter: &str, access: Option<&str>, target: &str, level: Level) -> bool {
        let access = access.map(|flag| flag.parse().expect("a destination"));
        let access = AccessLevel::new(access.as_ref(), &[ACCESS]);
        targets(&filter.parse().expect("a filter"), &access).would_enable(target, &level)
    }

    #[test]
    fn libraries_stay_quiet_unless_the_filter_names_them() {
        assert!(enables("debug", None, "objects::put", Level::DEBUG));
        assert!(enables("debug", None, "hyper::proto", Level::WARN));
        assert!(!enables("debug", None, "hyper::proto", Level::INFO));
        assert!(!enables("error", None, "hyper::proto", Level::WARN));
        assert!(!enables("info", None, STOPPED_REPLICA, Level::ERROR));
        assert!(enables("error,openraft=debug", None, "openraft::core", Level::DEBUG));
        assert!(!enables("trace,spans=trace", None, runtime::SPANS, Level::ERROR));
    }

    #[test]
    fn the_access_log_follows_its_own_flag() {
        let logs = |filter, flag| enables(filter, flag, ACCESS, Level::INFO);
        assert!(logs("info", None) && logs("info", Some("stderr")));
        assert!(!logs("error", None) && !logs("error", Some("stderr")));
        assert!(logs("error,api_s3=info", None) && !logs("api_s3::access=off", None));
        assert!(!logs("debug,api_s3::access=info", Some("off")));
        assert!(logs("error", Some("stdout")));
    }
}
