//! Starting in a container, also in MinIO's place: its command line ([`server_command`], [`as_serve`]), its variables, the checks of
//! its volumes, and the health checks that run inside an image without other programs ([`HealthProbe`]).
//!
//! Not here: MinIO's health endpoints (crate `api-s3`).

mod dialect;
mod ellipsis;
mod names;
mod probe;
mod server;
mod variables;
mod volumes;

pub use dialect::{DRIVE_FOLDER, Dialect, MinioSettings, MinioWebhook};
pub use ellipsis::expand;
pub use names::{ProgramCall, program_call};
pub use probe::{HealthProbe, ProbeError};
pub use server::{as_serve, server_command};
pub use variables::unused_keys;
pub use volumes::{VolumeError, check_volumes, dev_directory};

#[cfg(test)]
fn words(line: &str) -> Vec<std::ffi::OsString> {
    line.split_whitespace().map(Into::into).collect()
}
