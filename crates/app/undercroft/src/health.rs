//! `undercroft health`, and the same check under the name `curl`.

use std::net::SocketAddr;
use std::process::ExitCode;

use clap::Args;
use container::{HealthProbe, ProbeError};
use settings::{ResolvedSettings, ValueOrigin, listen_address};

use commands::{output, running};

/// `health`.
#[derive(Debug, Args)]
pub(crate) struct HealthArgs {
    /// Address of the admin API.
    #[arg(
        long,
        value_name = "ADDR:PORT",
        env = "UNDERCROFT_ADMIN_LISTEN",
        default_value = "127.0.0.1:9001",
        value_parser = listen_address
    )]
    admin_listen: SocketAddr,
    /// Test only that the process runs, even if it cannot serve yet.
    #[arg(long)]
    live: bool,
}

impl HealthArgs {
    /// Asks the server.
    ///
    /// # Errors
    /// When it is not ready, or when several servers match the settings.
    pub(crate) fn run(self, resolved: &ResolvedSettings) -> anyhow::Result<()> {
        // A server with the same environment may have moved its listener by a flag, or picked a free port.
        let mut servers = match resolved.origin("admin-listen") {
            ValueOrigin::Flag(_) | ValueOrigin::File(..) => Vec::new(),
            ValueOrigin::Default | ValueOrigin::Variable(_) => running::servers(),
        };
        servers.retain(|server| server.admin_variable == running::admin_variable());
        let has_tls =
            ["tls-cert", "tls-self-signed", "acme-domain"].map(|name| resolved.is_configured(name));
        let found = running::only(servers, |server| format!("--admin-listen {}", server.admin))?;
        let (address, is_tls) = found
            .map_or((self.admin_listen, has_tls.contains(&true)), |server| {
                (server.admin, server.is_tls)
            });
        let (path, verdict) = if self.live { ("/livez", "live\n") } else { ("/readyz", "ready\n") };
        HealthProbe { address, is_tls, path }.run_with_either_protocol()?;
        output::write(verdict.as_bytes())
    }
}

/// Runs `probe`, and returns the exit code that `curl --fail` would.
pub(crate) fn as_curl(probe: HealthProbe) -> ExitCode {
    let Err(error) = probe.run() else { return ExitCode::SUCCESS };
    eprintln!("undercroft: {error}");
    ExitCode::from(match error {
        ProbeError::Protocol(..) => 1,
        ProbeError::Connect(..) => 7,
        ProbeError::NotReady(..) => 22,
        ProbeError::Timeout(_) => 28,
    })
}
