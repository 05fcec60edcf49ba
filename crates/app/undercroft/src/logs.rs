//! The flags of the log.

use clap::{Args, ValueEnum};
use logging::{AccessLog, FileRotation, LogDestination, LogFilter, LogFormat, LogOptions};
use types::units::ByteSize;

const FILE_DEFAULT_BYTES: u64 = 100 << 20;
/// A smaller size is a number whose unit is missing.
const FILE_MIN_BYTES: u64 = 4 << 10;

/// Options of the log.
#[derive(Clone, Debug, Args)]
pub(crate) struct LogArgs {
    /// Format of the log.
    #[arg(
        long,
        value_name = "FORMAT",
        env = "UNDERCROFT_LOG_FORMAT",
        default_value = "human",
        ignore_case = true
    )]
    log_format: FormatName,
    /// Log level: off, error, warn, info, debug or trace.
    ///
    /// Add MODULE=LEVEL for one module, as in info,kv_raft=debug. `log level` changes it without a restart.
    #[arg(long, value_name = "FILTER", env = "UNDERCROFT_LOG_LEVEL", default_value = "info")]
    log_level: LogFilter,
    /// Destination of the log: stderr, stdout, journald or a file.
    #[arg(long, value_name = "WHERE", env = "UNDERCROFT_LOG_TO", default_value = "stderr")]
    log_to: LogDestination,
    /// Destination of the request log: stderr, stdout, journald, a file or off. [default: as --log-to]
    #[arg(long, value_name = "WHERE", env = "UNDERCROFT_ACCESS_LOG")]
    access_log: Option<AccessLog>,
    /// Rotate log files at this size; 0 means never.
    ///
    /// FILE becomes FILE.1, FILE.1 becomes FILE.2, and so on. [default: 100MiB for --log-to, 0 for --access-log]
    #[arg(long, value_name = "SIZE", env = "UNDERCROFT_LOG_FILE_SIZE", value_parser = file_size)]
    log_file_size: Option<u64>,
    /// Number of rotated files to keep for each log.
    #[arg(
        long,
        value_name = "N",
        env = "UNDERCROFT_LOG_FILES_KEPT",
        default_value = "5",
        value_parser = clap::value_parser!(u16).range(..=1000)
    )]
    log_files_kept: u16,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum FormatName {
    /// One readable line for each event; also called text.
    #[value(alias = "text")]
    Human,
    /// One JSON object for each event.
    Json,
}

impl LogArgs {
    pub(crate) fn options(&self) -> LogOptions {
        let rotation = |max_bytes| {
            (max_bytes > 0).then_some(FileRotation { max_bytes, keep: self.log_files_kept })
        };
        LogOptions {
            format: match self.log_format {
                FormatName::Human => LogFormat::Text,
                FormatName::Json => LogFormat::Json,
            },
            filter: self.log_level.clone(),
            destination: self.log_to.clone(),
            rotation: rotation(self.log_file_size.unwrap_or(FILE_DEFAULT_BYTES)),
            access: self.access_log.clone(),
            access_rotation: self.log_file_size.and_then(rotation),
            access_targets: &front::ACCESS_LOG_TARGETS,
        }
    }
}

/// Reads the size at which a log file rotates.
pub(crate) fn file_size(text: &str) -> Result<u64, String> {
    let size = text.parse::<ByteSize>().map_err(|cause| cause.to_string())?;
    let bytes = Some(size.0).filter(|bytes| !(1..FILE_MIN_BYTES).contains(bytes));
    bytes
        .ok_or_else(|| "give a size of at least 4KiB with its unit, such as 20MiB, or 0".to_owned())
}
