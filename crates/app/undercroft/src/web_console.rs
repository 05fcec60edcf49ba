//! The console on this machine: its flags, its port and its pipeline.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use console::{ConsoleConfig, ConsoleFace, PublicEndpoint, PublicUrl};
use control::Control;
use front::{Limits, Listener, Pipeline, PipelineConfig};
use host::places::Mode;
use tenancy::Credentials;

use crate::config::{ServerConfig, Wanted};
use crate::process;

pub(crate) const DEFAULT_PORT: u16 = 9002;

/// The reply to a connection beyond the limit.
pub(crate) const TOO_MANY: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nContent-Type: text/plain\r\n\
Connection: close\r\nRetry-After: 1\r\n\r\nThe console has too many connections. Try again soon.\n";

/// The address of the console, and the public addresses that it shows.
#[derive(Clone, Debug, Args)]
pub(crate) struct ConsoleArgs {
    /// Address of the web console, or `off`.
    ///
    /// With `admin` it shares the admin listener. [default: the host of --s3-listen with port 9002, else a free port]
    #[arg(long, value_name = "ADDR:PORT", env = "UNDERCROFT_CONSOLE_LISTEN", value_parser = ConsoleListen::parse)]
    console_listen: Option<ConsoleListen>,
    /// Public URL of the console behind a proxy.
    ///
    /// It may have a path, as in https://example.com/storage.
    #[arg(long, value_name = "URL", env = "UNDERCROFT_CONSOLE_URL")]
    pub(crate) console_url: Option<PublicUrl>,
    /// Public URL of the S3 API, for the console's links and client settings. [default: the browser's host with the
    /// port of --s3-listen]
    #[arg(long, value_name = "URL", env = "UNDERCROFT_S3_URL", value_parser = endpoint_url)]
    s3_url: Option<PublicUrl>,
    /// Public URL of the DynamoDB API, for the console's client settings. [default: that of S3 with one address,
    /// else the browser's host with the port of --tables-listen]
    #[arg(long, value_name = "URL", env = "UNDERCROFT_TABLES_URL", value_parser = endpoint_url)]
    tables_url: Option<PublicUrl>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ConsoleListen {
    At(SocketAddr),
    Admin,
    Off,
}

impl ConsoleListen {
    fn parse(text: &str) -> Result<Self, String> {
        match text.trim() {
            "admin" => Ok(Self::Admin),
            "off" => Ok(Self::Off),
            _ => settings::listen_address(text)
                .map(Self::At)
                .map_err(|why| format!("{why}; or write admin or off")),
        }
    }
}

/// Signatures cover the path, so a proxy cannot move an API under one.
fn endpoint_url(text: &str) -> Result<PublicUrl, &'static str> {
    let url = text.parse().ok().filter(|url: &PublicUrl| url.path().is_empty());
    url.ok_or("write a URL such as https://s3.example.com, without a user, a path or a query")
}

/// Whether the admin listener serves the console, too.
pub(crate) fn shares_admin(config: &ServerConfig) -> bool {
    match config.console.console_listen {
        Some(ConsoleListen::At(address)) => {
            address.port() != 0 && Some(address) == config.admin_listen
        }
        other => other == Some(ConsoleListen::Admin),
    }
}

/// The address of the console's own listener. The console is served together with S3.
pub(crate) fn own_address(config: &ServerConfig) -> Option<Wanted> {
    let s3 = config.s3_listen.filter(|_| !shares_admin(config))?;
    match config.console.console_listen {
        Some(ConsoleListen::At(address)) => Some(Wanted { address, is_asked: true }),
        Some(ConsoleListen::Admin | ConsoleListen::Off) => None,
        None => {
            // A server that leaves its S3 port to chance is one of many on its host.
            let port = if s3.port() == 0 { 0 } else { DEFAULT_PORT };
            Some(Wanted { address: SocketAddr::new(s3.ip(), port), is_asked: false })
        }
    }
}

/// Binds the default `address`, or else a free port: the console never stops a start that did not ask for it. `obstacle` is a reason
/// to leave the default port alone.
pub(crate) async fn bind_default<F: Future<Output = std::io::Result<Listener>>>(
    address: SocketAddr,
    obstacle: Option<&str>,
    listen: impl Fn(SocketAddr) -> F,
) -> Option<Listener> {
    let why = match obstacle.filter(|_| address.port() != 0) {
        Some(obstacle) => obstacle.to_owned(),
        None => match listen(address).await {
            Ok(listener) => return Some(listener),
            Err(error) => error.to_string(),
        },
    };
    let free = listen(SocketAddr::new(address.ip(), 0)).await.ok();
    let outcome = if free.is_some() { "takes a free port" } else { "is off" };
    tracing::warn!(
        "the console does not use {address} ({why}), and {outcome}; name its address with --console-listen"
    );
    free
}

/// The limits of the listener that serves the console. An upload or a download may take any time.
pub(crate) fn limits(config: &ServerConfig) -> Limits {
    Limits {
        max_connections: process::connections_max(&config.memory).div_ceil(4).max(128),
        queues_excess: false,
        max_age: None,
        max_head_bytes: 64 << 10,
        max_headers: front::HYPER_MAX_HEADERS,
        header_timeout: config.idle_timeout,
        write_idle: Duration::from_secs(60),
        drain: Duration::from_secs(8),
    }
}

/// The handles that the console stands on. Each API comes with its listener's port.
pub(crate) struct ConsoleParts {
    pub(crate) control: Arc<Control>,
    pub(crate) credentials: Credentials,
    pub(crate) pipeline: PipelineConfig,
    pub(crate) s3: (Arc<Pipeline>, u16),
    pub(crate) tables: Option<(Arc<Pipeline>, Option<u16>)>,
    pub(crate) is_tls: bool,
}

impl ConsoleParts {
    pub(crate) fn into_pipeline(self, config: &ServerConfig) -> Arc<Pipeline> {
        let Self { control, credentials, pipeline, s3: (s3, s3_port), tables, is_tls } = self;
        let ConsoleArgs { console_url, s3_url, tables_url, .. } = config.console.clone();
        let same_host = |port| PublicEndpoint::SameHost { is_tls, port };
        let (tables, tables_port) = tables.unzip();
        let audit_log = config.audit.for_console(&control.runtime);
        let face = ConsoleFace::new(ConsoleConfig {
            s3,
            tables,
            control,
            credentials,
            public_url: console_url,
            s3_endpoint: s3_url.map_or(same_host(s3_port), PublicEndpoint::Named),
            tables_endpoint: tables_url
                .map(PublicEndpoint::Named)
                .or(tables_port.flatten().map(same_host)),
            root_is_operator: matches!(config.mode, Mode::Dev { .. }),
            audit_log,
        });
        let pipeline = Pipeline::new(face, pipeline);
        pipeline.limit_connections(limits(config).max_connections);
        Arc::new(pipeline)
    }
}
