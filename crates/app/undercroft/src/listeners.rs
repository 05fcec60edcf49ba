//! The listeners for S3, websites, tables, the console and operators: binds them, all with the same TLS or none, and runs their faces.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context as _;
use api_admin::{AdminFace, AdminServer, ConsoleAddress, ConsolePlace, SignpostFace};
use api_s3::{S3Config, S3Server};
use control::Control;
use front::tls::{OwnFiles, PreferredHttp, ServedCertificates, Tls};
use front::{Listener, PipelineConfig};
use futures::future::{BoxFuture, OptionFuture};
use runtime::disk::Disk;
use runtime::{Runtime, Worker};
use tenancy::audit::AuditSink;
use tokio::net::TcpSocket;
use tokio::sync::watch;
use tokio::task::{JoinError, JoinHandle, JoinSet};

use crate::config::{ServerConfig, Wanted};
use crate::tables::{self, Faces};
use crate::tls::{self, TlsSummary};
use crate::web_console::{self, ConsoleParts};

const NO_CLIENTS: &str = "this machine does not serve clients";

/// What listens before the stores are open: the admin listener, which reports that the process is alive.
pub(crate) struct EarlyListeners {
    tls: Option<Tls>,
    admin: Option<AdminServer>,
    runtime: Runtime,
    audit: Option<Arc<dyn AuditSink>>,
}

impl EarlyListeners {
    /// Reads the certificates and binds the admin listener. [`Self::check_ports`] reports a failure to bind.
    ///
    /// # Errors
    /// When the options of TLS contradict each other, or a certificate is unusable.
    pub(crate) async fn bind(
        config: &ServerConfig,
        disk: Arc<dyn Disk>,
        own: Arc<dyn OwnFiles>,
        runtime: &Runtime,
        audit: Option<Arc<dyn AuditSink>>,
    ) -> anyhow::Result<Self> {
        let mut early = Self { tls: None, admin: None, runtime: runtime.clone(), audit };
        // A machine without an admin listener has no listener at all.
        let Some(admin) = config.admin_listen else { return Ok(early) };
        let tables = config.tables_listen.map(|wanted| wanted.address);
        let console = web_console::own_address(config).map(|wanted| wanted.address);
        let addresses =
            [config.s3_listen, config.website.website_listen, tables, console, Some(admin)];
        let domains = [config.domains.as_slice(), &config.website.website_domain].concat();
        let names = tls::machine_names(addresses.into_iter().flatten(), &domains, &*disk);
        let proxies = config.audit.outbound.proxies()?;
        if let Some(options) = config.tls.options(&config.meta, names, proxies)? {
            early.tls = Some(Tls::load_from(options, disk, own, runtime.clock.clone()).await?);
        }
        early.admin = early.start_admin(config, admin).await.ok();
        Ok(early)
    }

    /// Fails if an address is unusable, before the start makes any drive. If a server already runs on this store, opening the store
    /// gives the more telling error.
    ///
    /// # Errors
    /// With the address and its flag.
    pub(crate) fn check_ports(
        &self,
        config: &ServerConfig,
        is_gateway: bool,
    ) -> anyhow::Result<()> {
        // An outside store may serve no tables.
        let tables =
            config.tables_listen.filter(|wanted| wanted.is_asked && config.wishes.url.is_none());
        let console = web_console::own_address(config).filter(|it| it.is_asked && is_gateway);
        for (purpose, flag, address) in [
            ("websites", "--website-listen", website_address(config).filter(|_| is_gateway)),
            ("S3", "--s3-listen", config.s3_listen.filter(|_| is_gateway)),
            (
                "tables",
                "--tables-listen",
                tables.filter(|_| is_gateway).map(|wanted| wanted.address),
            ),
            ("the console", "--console-listen", console.map(|wanted| wanted.address)),
            (
                "administration",
                "--admin-listen",
                config.admin_listen.filter(|_| self.admin.is_none()),
            ),
        ] {
            if let Some(address) = address
                && let Err(error) = try_bind(address)
                && !runtime::off_the_runtime(|| {
                    control::transport::client::is_listening(&config.meta)
                })
            {
                return Err(error).with_context(|| cannot_listen(purpose, flag, address));
            }
        }
        Ok(())
    }

    /// The admin listener, if its address was free.
    pub(crate) fn admin(&self) -> Option<&AdminServer> {
        self.admin.as_ref()
    }

    /// The TLS of all listeners, if they have any.
    pub(crate) fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref()
    }

    /// The certificates of all listeners; none without TLS.
    pub(crate) fn certificates(&self) -> ServedCertificates {
        self.tls.as_ref().map(Tls::certificates).unwrap_or_default()
    }

    async fn listen(&self, address: SocketAddr, http: PreferredHttp) -> std::io::Result<Listener> {
        Listener::bind(address, self.tls.as_ref().map(|tls| tls.server_config(http))).await
    }

    async fn start_admin(
        &self,
        config: &ServerConfig,
        address: SocketAddr,
    ) -> std::io::Result<AdminServer> {
        let pipeline = own_pipeline(config, &self.runtime, self.audit.clone());
        let limits = web_console::shares_admin(config).then(|| web_console::limits(config));
        AdminServer::start(self.listen(address, PreferredHttp::Http2).await?, pipeline, limits)
    }

    /// Binds the other listeners. The process must own its metadata directory: TLS may write there. `console_obstacle` is a reason to
    /// leave the console's default port alone.
    ///
    /// # Errors
    /// When an address cannot be used, or a certificate cannot be stored.
    pub(crate) async fn bind_rest(
        mut self,
        config: &ServerConfig,
        is_gateway: bool,
        has_tables: bool,
        console_obstacle: Option<&str>,
    ) -> anyhow::Result<Listeners> {
        let mut listeners = Listeners {
            s3: None,
            website: None,
            tables: Err(NO_CLIENTS.to_owned()),
            console: None,
            shares_admin: web_console::shares_admin(config),
            admin: self.admin.take(),
            tls: self.tls.as_ref().map(|tls| TlsSummary::new(&config.tls, tls)),
            tls_workers: Vec::new(),
        };
        if let Some(address) = config.s3_listen.filter(|_| is_gateway) {
            let s3 = self.listen(address, config.tls.s3_http()).await;
            listeners.s3 = Some(s3.with_context(|| cannot_listen("S3", "--s3-listen", address))?);
        }
        if let Some(address) = website_address(config).filter(|_| is_gateway) {
            let website = self.listen(address, PreferredHttp::Http2).await;
            let cannot = || cannot_listen("websites", "--website-listen", address);
            listeners.website = Some(website.with_context(cannot)?);
        }
        let console = web_console::own_address(config).filter(|_| is_gateway);
        if let Some(Wanted { address, is_asked: true }) = console {
            let listener = self.listen(address, PreferredHttp::Http2).await;
            let cannot = || cannot_listen("the console", "--console-listen", address);
            listeners.console = Some(listener.with_context(cannot)?);
        }
        if let Some(wanted) = config.tables_listen.filter(|_| is_gateway) {
            listeners.tables = tables::bind(wanted, has_tables, self.tls.as_ref()).await?;
        }
        if let Some(address) = config.admin_listen.filter(|_| listeners.admin.is_none()) {
            let admin = self.start_admin(config, address).await;
            let cannot = || cannot_listen("administration", "--admin-listen", address);
            listeners.admin = Some(admin.with_context(cannot)?);
        }
        if let Some(tls) = &self.tls {
            listeners.tls_workers = tls.start().await?;
        }
        // This comes last, so that the default port is never one that another listener was given.
        if let Some(Wanted { address, is_asked: false }) = console {
            let listen = |address| self.listen(address, PreferredHttp::Http2);
            listeners.console = web_console::bind_default(address, console_obstacle, listen).await;
        }
        if self.tls.is_none() {
            listeners.warn_if_exposed();
        }
        Ok(listeners)
    }
}

/// Where clients and operators reach this process. A machine without the role gateway has only the admin listener.
pub(crate) struct Listeners {
    s3: Option<Listener>,
    website: Option<Listener>,
    /// Or why there is none.
    tables: Result<Listener, String>,
    console: Option<Listener>,
    /// Whether the admin listener serves the console, if this machine serves clients.
    shares_admin: bool,
    admin: Option<AdminServer>,
    /// `None` when the listeners speak plain HTTP.
    pub(crate) tls: Option<TlsSummary>,
    tls_workers: Vec<Box<dyn Worker>>,
}

/// The faces that answer on the [`Listeners`]. The console stands on them and on `control`.
pub(crate) struct ServedFaces {
    pub(crate) s3: S3Config,
    pub(crate) tables: Option<Faces>,
    pub(crate) admin: AdminFace,
    pub(crate) control: Arc<Control>,
}

impl Listeners {
    pub(crate) fn s3_address(&self) -> Option<SocketAddr> {
        self.s3.as_ref().and_then(|s3| s3.local_addr().ok())
    }

    /// # Errors
    /// Why there is no listener for tables.
    pub(crate) fn tables_address(&self) -> Result<SocketAddr, String> {
        self.tables.as_ref()?.local_addr().map_err(|error| error.to_string())
    }

    pub(crate) fn website_address(&self) -> Option<SocketAddr> {
        self.website.as_ref().and_then(|website| website.local_addr().ok())
    }

    pub(crate) fn admin_address(&self) -> Option<SocketAddr> {
        self.admin.as_ref().map(AdminServer::address)
    }

    pub(crate) fn console_address(&self) -> Option<SocketAddr> {
        match &self.console {
            Some(console) => console.local_addr().ok(),
            None => self.admin_address().filter(|_| self.shares_admin && self.s3.is_some()),
        }
    }

    fn warn_if_exposed(&self) {
        let (s3, tables) = (self.s3_address(), self.tables_address().ok());
        let all = [
            ("S3", s3),
            ("websites", self.website_address()),
            ("tables", tables),
            ("admin", self.admin_address()),
            ("the console", self.console_address()),
        ];
        if let Some(warning) = tls::exposure_warning(all) {
            tracing::warn!("{warning}");
        }
    }

    /// Serves until `stopped`, and starts the workers of TLS: an ACME CA can now reach the listeners.
    pub(crate) fn serve(
        mut self,
        config: &ServerConfig,
        ServedFaces { mut s3, tables, mut admin, control }: ServedFaces,
        stopped: &watch::Receiver<bool>,
    ) -> (JoinSet<anyhow::Result<&'static str>>, JoinHandle<Result<(), JoinError>>) {
        self.tls_workers.drain(..).for_each(|worker| control.workers.start(worker));
        s3.website.listener = self.website.take();
        let mut clients = JoinSet::new();
        let (ended, console_address) = (until(stopped.clone()), self.console_address());
        if let Some((address, listener)) = self.s3_address().zip(self.s3.take()) {
            let (logs, credentials) = (s3.bucket_logs.clone(), s3.credentials.clone());
            logs.iter().for_each(|logs| control.workers.start(logs.clone()));
            let pipeline = own_pipeline(config, &s3.runtime, s3.gate.audit_sink());
            let is_tls = self.tls.is_some();
            let for_browsers = console_address.map(|address| match &config.console.console_url {
                Some(url) => ConsoleAddress::Url(url.to_string()),
                None => ConsoleAddress::Listener { address, is_tls },
            });
            let domains = s3.domains.clone();
            let signpost = SignpostFace { s3: address, domains, console: for_browsers.clone() };
            s3.other_faces.push(Box::new(signpost));
            let server = S3Server::new(s3);
            let tables_port = self.tables_address().ok().map(|address| address.port());
            let tables = tables.as_ref().map(|faces| (faces.pipeline.clone(), tables_port));
            let s3 = (server.pipeline(), address.port());
            let parts = ConsoleParts { control, credentials, pipeline, s3, tables, is_tls };
            let mut console = None;
            if let Some(address) = for_browsers {
                let pipeline = parts.into_pipeline(config);
                admin.console = Some(match &self.console {
                    None => ConsolePlace::Shared(pipeline.clone()),
                    Some(_) => ConsolePlace::Elsewhere(address),
                });
                let (limits, ended) = (web_console::limits(config), until(stopped.clone()));
                console =
                    self.console.map(|it| pipeline.serve(it, limits, web_console::TOO_MANY, ended));
            }
            clients.spawn(async move {
                // The console's requests to S3 write bucket logs, too.
                tokio::join!(server.serve(listener, ended), OptionFuture::from(console));
                if let Some(logs) = logs {
                    logs.flush().await;
                }
                Ok("S3")
            });
        }
        if let (Ok(listener), Some(faces)) = (self.tables, tables) {
            let ended = until(stopped.clone());
            clients.spawn(async {
                faces.serve(listener, ended).await;
                Ok("tables")
            });
        }
        let ended = until(stopped.clone());
        let admin = match self.admin {
            Some(listener) => tokio::spawn(listener.serve(admin, ended)),
            None => tokio::spawn(async {
                ended.await;
                Ok(())
            }),
        };
        (clients, admin)
    }
}

/// The pipeline of a listener that is not metered: the console's calls to S3 and tables are metered there.
fn own_pipeline(
    config: &ServerConfig,
    runtime: &Runtime,
    audit: Option<Arc<dyn AuditSink>>,
) -> PipelineConfig {
    PipelineConfig {
        slow_request: config.slow_request,
        trusted_proxies: config.trusted_proxies.clone(),
        audit,
        ..PipelineConfig::new(runtime.clone())
    }
}

/// Websites are served together with S3.
fn website_address(config: &ServerConfig) -> Option<SocketAddr> {
    config.s3_listen.and(config.website.website_listen)
}

/// Binds without listening, so that no client takes the port for open.
fn try_bind(address: SocketAddr) -> std::io::Result<()> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)
}

fn cannot_listen(purpose: &str, flag: &str, address: SocketAddr) -> String {
    let hint = match address.port() {
        web_console::DEFAULT_PORT => {
            ", or move another server's console off this port with its --console-listen"
        }
        _ => "",
    };
    format!(
        "{address} cannot be used for {purpose}; name another with {flag} (port 0 picks a free one){hint}"
    )
}

/// Resolves when `stopped` turns true, or its sender is gone.
pub(crate) fn until(mut stopped: watch::Receiver<bool>) -> BoxFuture<'static, ()> {
    Box::pin(async move { drop(runtime::until(&mut stopped, |stop| *stop).await) })
}
