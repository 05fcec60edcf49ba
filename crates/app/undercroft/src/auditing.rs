//! The flags of the audit log and of buckets' access logs, and the handles that they give.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use audit::{AuditDestination, AuditLog, AuditOptions, AuditScope};
use clap::Args;
use console::{AuditFile, AuditPlace, AuditSettings};
use logging::{FileRotation, LogDestination};
use outbound::{OutboundClient, OutboundOptions};
use runtime::disk::{Disk, RealDisk};
use runtime::{BlockingPool, Runtime};
use tenancy::audit::AuditSink;

use crate::logs::file_size;
use crate::values::time;

/// Options of the audit log, of buckets' access logs, and of outbound connections.
#[derive(Clone, Debug, Args)]
pub(crate) struct AuditArgs {
    /// Destination of the audit log: stdout, stderr, a file or a webhook URL.
    ///
    /// Each machine writes its own events. [default: none]
    #[arg(long, value_name = "WHERE", env = "UNDERCROFT_AUDIT_LOG", hide_env_values = true)]
    audit_log: Option<AuditDestination>,
    /// Events to audit: all, or denials-and-changes.
    ///
    /// The latter omits allowed reads and writes of data.
    #[arg(long, value_name = "WHICH", env = "UNDERCROFT_AUDIT_EVENTS", default_value = "all")]
    audit_events: AuditScope,
    /// Rotate the audit file at this size.
    ///
    /// With 0, another program may rotate it by renaming.
    #[arg(long, value_name = "SIZE", env = "UNDERCROFT_AUDIT_FILE_SIZE", default_value = "100MiB", value_parser = file_size)]
    audit_file_size: u64,
    /// Number of rotated audit files to keep.
    #[arg(
        long,
        value_name = "N",
        env = "UNDERCROFT_AUDIT_FILES_KEPT",
        default_value = "10",
        value_parser = clap::value_parser!(u16).range(..=1000)
    )]
    audit_files_kept: u16,
    /// File with the webhook's bearer token, read for each call.
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_AUDIT_TOKEN_FILE")]
    audit_token_file: Option<PathBuf>,
    /// Time between deliveries of a bucket's access log, 100ms to 1d.
    #[arg(long, value_name = "TIME", env = "UNDERCROFT_BUCKET_LOG_INTERVAL", default_value = "5m", value_parser = interval)]
    pub(crate) bucket_log_interval: Duration,
    #[command(flatten)]
    pub(crate) outbound: OutboundOptions,
}

impl AuditArgs {
    /// `None` without an audit log.
    pub(crate) fn for_console(&self, runtime: &Runtime) -> Option<AuditSettings> {
        let place = match self.audit_log.as_ref()? {
            AuditDestination::Webhook(url) => AuditPlace::Webhook(url.endpoint().origin()),
            AuditDestination::Local(LogDestination::File(path)) => AuditPlace::File(AuditFile {
                path: path.clone(),
                disk: Arc::new(RealDisk),
                pool: BlockingPool::new(runtime.clock.clone(), 1),
            }),
            AuditDestination::Local(LogDestination::Stdout) => AuditPlace::Stream("stdout".into()),
            // The flag refuses the journal.
            AuditDestination::Local(_) => AuditPlace::Stream("stderr".into()),
        };
        Some(AuditSettings { place, has_all_events: self.audit_events == AuditScope::All })
    }
}

fn interval(text: &str) -> Result<Duration, String> {
    let allowed = Duration::from_millis(100)..=Duration::from_secs(24 * 3600);
    let interval = Some(time(text)?).filter(|interval| allowed.contains(interval));
    interval.ok_or_else(|| "give a time from 100ms to 1d".to_owned())
}

/// The audit log of this process, and its one client for the servers that tenants and operators name.
pub(crate) struct Auditing {
    pub(crate) outbound: OutboundClient,
    log: Option<AuditLog>,
}

impl Auditing {
    /// Validates the settings and opens the log. Install the metrics recorder first.
    pub(crate) fn start(
        args: &AuditArgs,
        disk: &Arc<dyn Disk>,
        runtime: &Runtime,
    ) -> anyhow::Result<Self> {
        let outbound = OutboundClient::new(&args.outbound, &**disk, runtime.clock.clone())?;
        let (max_bytes, keep) = (args.audit_file_size, args.audit_files_kept);
        let options = args.audit_log.clone().map(|destination| AuditOptions {
            destination,
            scope: args.audit_events,
            rotation: (max_bytes > 0).then_some(FileRotation { max_bytes, keep }),
            token_file: args.audit_token_file.clone(),
        });
        let start =
            |options| AuditLog::start(&options, &outbound, disk.clone(), runtime.clock.clone());
        Ok(Self { log: options.map(start).transpose()?, outbound })
    }

    pub(crate) fn sink(&self) -> Option<Arc<dyn AuditSink>> {
        self.log.as_ref().map(AuditLog::sink)
    }

    /// Writes the lines that wait.
    pub(crate) async fn close(self) {
        if let Some(log) = self.log {
            log.close().await;
        }
    }
}
