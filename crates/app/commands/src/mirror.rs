//! `mirror`: its flags, and the places and keys that they name.

use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use aws_keys::{FoundKey, KeySearch, UNASKED_SOURCES};
use clap::{Args, ValueEnum};
use minio_forms::aliases::{AliasFile, ServerAlias, config_dir};
use mirror::{IdentityScope, MirrorOptions, MirrorPlace, MirrorReport, ServerPlace, StoreKind};
use outbound::{Endpoint, OutboundClient, OutboundOptions};
use runtime::Runtime;
use runtime::disk::RealDisk;
use s3_client::Credentials;
use s3_client::pace::BANDWIDTH_MIN;
use tokio::signal::unix::{SignalKind, signal};
use types::units::ByteSize;

use crate::operator::remote_keys::RemoteKey;
use crate::output::{self, Render};

/// `mirror`.
#[derive(Debug, Args)]
pub struct MirrorArgs {
    /// Source: URL[/BUCKET[/PREFIX]], an alias of mc in place of the URL, a directory, or MinIO's drives.
    ///
    /// Name several drives one by one, or as /data{1...4}.
    #[arg(value_name = "FROM", required = true)]
    from: Vec<String>,
    /// Target: URL[/BUCKET[/PREFIX]], an alias of mc in place of the URL, or a directory.
    #[arg(value_name = "TO")]
    to: String,
    /// File with the source's key, as ID:SECRET. [default: the alias's key, else that of the AWS CLI]
    #[arg(long, value_name = "FILE")]
    from_key_file: Option<PathBuf>,
    /// File with the target's key. [default: the alias's key, else that of the AWS CLI]
    #[arg(long, value_name = "FILE")]
    to_key_file: Option<PathBuf>,
    /// AWS profile with the source's key and region.
    #[arg(long, value_name = "NAME", conflicts_with = "from_key_file", hide_short_help = true)]
    from_profile: Option<String>,
    /// AWS profile with the target's key and region.
    #[arg(long, value_name = "NAME", conflicts_with = "to_key_file", hide_short_help = true)]
    to_profile: Option<String>,
    /// Read a public bucket without a key.
    #[arg(long, conflicts_with_all = ["from_key_file", "from_profile"], hide_short_help = true)]
    from_anonymous: bool,
    /// Only compare, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Keep copying until Ctrl-C, then finish with the settings.
    #[arg(long, conflicts_with = "dry_run")]
    watch: bool,
    /// Pause between the passes of --watch.
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = crate::values::time)]
    interval: Duration,
    /// Remove what only the target has, and overwrite what is newer there.
    ///
    /// It removes nothing while the source is incomplete or unhealthy, and never bypasses a retention.
    #[arg(long)]
    delete: bool,
    /// Remove nothing if more than N versions would go.
    ///
    /// With --watch, this holds for each pass.
    #[arg(long, value_name = "N", requires = "delete")]
    max_delete: Option<u64>,
    /// Accept an empty source, even if --delete then empties the target.
    #[arg(long)]
    allow_empty_source: bool,
    /// Do not ask before removing a large share of a bucket.
    #[arg(long)]
    yes: bool,
    /// Also read both sides, compare their bytes, and repair wrong copies.
    #[arg(long)]
    verify: bool,
    /// Verify, and change nothing except copies with wrong bytes.
    #[arg(long, conflicts_with_all = ["dry_run", "watch", "delete"])]
    repair_only: bool,
    /// Also copy an Undercroft's users, groups, roles, policies and keys.
    ///
    /// The source's key must be an operator's, and the target's that of a tenant's root.
    #[arg(long, conflicts_with = "no_users")]
    users: bool,
    /// Leave MinIO's users, groups, policies and keys behind.
    #[arg(long)]
    no_users: bool,
    /// Most bytes a second, such as 50MB.
    #[arg(long, value_name = "SIZE")]
    bandwidth: Option<ByteSize>,
    /// Keys to copy at once.
    #[arg(long, value_name = "N", default_value_t = 32, value_parser = clap::value_parser!(u16).range(1..=512))]
    parallel: u16,
    /// The source's program, if a proxy hides it.
    #[arg(long, value_name = "KIND", hide_short_help = true)]
    from_kind: Option<ServerKind>,
    /// The target's program, if a proxy hides it.
    #[arg(long, value_name = "KIND", hide_short_help = true)]
    to_kind: Option<ServerKind>,
    /// PEM file with additional CAs.
    #[arg(long, value_name = "FILE", env = "AWS_CA_BUNDLE")]
    ca_file: Option<PathBuf>,
    /// Print the report as JSON, with up to 100,000 names for each cause.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum ServerKind {
    Undercroft,
    Minio,
    S3,
}

/// The flags that choose the key of one side.
#[derive(Clone, Copy)]
struct KeyFlags<'a> {
    file: Option<&'a Path>,
    profile: Option<&'a str>,
    is_anonymous: bool,
}

impl KeyFlags<'_> {
    async fn find(
        self,
        alias: Option<ServerAlias>,
        search: &KeySearch,
    ) -> anyhow::Result<Option<FoundKey>> {
        if let Some(file) = self.file {
            return Ok(Some(RemoteKey::of_file(file)?.into()));
        }
        let credentials = match alias {
            _ if self.is_anonymous => Credentials::anonymous(),
            Some(alias) if self.profile.is_none() && !alias.access_key.is_empty() => Credentials {
                access_key_id: alias.access_key,
                secret_access_key: alias.secret_key,
                session_token: Some(alias.session_token).filter(|it| !it.is_empty()),
            },
            _ => return Ok(search.find(self.profile.map(str::to_owned)).await?),
        };
        Ok(Some(FoundKey { key: credentials.into(), region: None }))
    }
}

impl Render for MirrorReport {
    fn render(&self, out: &mut String) -> std::fmt::Result {
        std::fmt::Write::write_fmt(out, format_args!("{self}"))
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|it| it.to_string_lossy().into_owned()).filter(|it| !it.is_empty())
}

fn alias(name: &str) -> Option<ServerAlias> {
    #[allow(clippy::disallowed_methods, reason = "an operator's file")]
    let stored = || {
        serde_json::from_slice::<AliasFile>(
            &std::fs::read(config_dir(variable).join("config.json")).ok()?,
        )
        .ok()
    };
    variable(&format!("MC_HOST_{name}"))
        .and_then(|it| ServerAlias::of_variable(&it))
        .or_else(|| stored()?.aliases.remove(name))
}

/// `None` for a directory. `side` is `from` or `to`.
async fn server(
    text: &str,
    side: &str,
    key: KeyFlags<'_>,
    kind: Option<ServerKind>,
    search: &KeySearch,
) -> anyhow::Result<Option<MirrorPlace>> {
    let (first, rest) = text.split_once('/').unwrap_or((text, ""));
    let known = if text.contains("://") { None } else { alias(first) };
    let url = known
        .as_ref()
        .map_or(text.to_owned(), |it| format!("{}/{rest}", it.url.trim_end_matches('/')));
    let Some((scheme, rest)) = url.split_once("://") else { return Ok(None) };
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    ensure!(
        !authority.contains('@'),
        "a URL takes no key, because other users can read a command line: give --{side}-key-file"
    );
    let endpoint = match scheme {
        "http" => Endpoint::parse(authority, 80, false)?,
        "https" => Endpoint::parse(authority, 443, true)?,
        _ => bail!(
            "name a server as http://HOST:PORT/BUCKET or https://HOST/BUCKET, not with {scheme}://"
        ),
    };
    let Some(FoundKey { key, region }) = key.find(known, search).await? else {
        bail!(
            "there is no key for {}: give --{side}-key-file or --{side}-profile, or name an alias of mc; \
             {UNASKED_SOURCES}",
            endpoint.origin()
        );
    };
    let kind = kind.map(|it| [StoreKind::Undercroft, StoreKind::Minio, StoreKind::S3][it as usize]);
    Ok(Some(MirrorPlace::Server(ServerPlace {
        endpoint,
        path: path.to_owned(),
        key,
        region,
        kind,
    })))
}

/// Resolves at the first SIGINT or SIGTERM. A second one ends the process.
async fn first_signal() {
    let (Ok(mut interrupt), Ok(mut terminate)) =
        (signal(SignalKind::interrupt()), signal(SignalKind::terminate()))
    else {
        return std::future::pending().await;
    };
    tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} }
    tokio::spawn(async move {
        tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} }
        eprintln!(
            "undercroft: interrupted. All that was copied stays; run the same command to go on"
        );
        std::process::exit(130);
    });
}

impl MirrorArgs {
    async fn places(&self, search: &KeySearch) -> anyhow::Result<[MirrorPlace; 2]> {
        let from_key = KeyFlags {
            file: self.from_key_file.as_deref(),
            profile: self.from_profile.as_deref(),
            is_anonymous: self.from_anonymous,
        };
        let to_key = KeyFlags {
            file: self.to_key_file.as_deref(),
            profile: self.to_profile.as_deref(),
            is_anonymous: false,
        };
        let from = match server(&self.from[0], "from", from_key, self.from_kind, search).await? {
            Some(_) if self.from.len() > 1 => {
                bail!("only the drives of a MinIO can be several sources")
            }
            Some(server) => server,
            None => {
                let dirs =
                    self.from.iter().map(|it| container::expand(it).map_err(anyhow::Error::msg));
                MirrorPlace::Directories(
                    dirs.collect::<anyhow::Result<Vec<_>>>()?
                        .concat()
                        .into_iter()
                        .map(PathBuf::from)
                        .collect(),
                )
            }
        };
        let to = match server(&self.to, "to", to_key, self.to_kind, search).await? {
            Some(server) => server,
            None => {
                // A mistyped alias must not fill the local disk.
                let is_path = self.to.starts_with(['/', '.'])
                    || Path::new(self.to.split('/').next().unwrap_or_default()).is_dir();
                ensure!(
                    is_path,
                    "{0} is no alias of mc, no URL and no directory: write http://{0} for a server, or ./{0} for a new directory",
                    self.to
                );
                MirrorPlace::Directories(vec![self.to.clone().into()])
            }
        };
        Ok([from, to])
    }

    /// Copies, prints the report, and returns its exit code.
    ///
    /// # Errors
    /// When a side cannot be opened.
    pub fn run(self) -> anyhow::Result<ExitCode> {
        let clock = Runtime::real().clock;
        let bandwidth = self.bandwidth.map(|it| it.0);
        ensure!(
            bandwidth.is_none_or(|it| it >= BANDWIDTH_MIN),
            "--bandwidth must be at least {}",
            ByteSize(BANDWIDTH_MIN)
        );
        let outbound = OutboundOptions {
            allowed: Vec::new(),
            ca_file: self.ca_file.clone(),
            uses_proxy: true,
        };
        let tls = outbound.tls(&RealDisk).context("--ca-file cannot be used")?;
        let client = OutboundClient::unguarded(tls, outbound.proxies()?, clock.clone());
        let options = MirrorOptions {
            is_dry: self.dry_run || self.repair_only,
            repairs: self.repair_only,
            deletes: self.delete,
            allows_empty_source: self.allow_empty_source,
            max_removals: self.max_delete,
            asks: !self.yes && std::io::stdin().is_terminal() && std::io::stderr().is_terminal(),
            verifies: self.verify || self.repair_only,
            identities: match (self.users, self.no_users) {
                (true, _) => IdentityScope::Any,
                (_, true) => IdentityScope::None,
                _ => IdentityScope::Minio,
            },
            watch: self.watch.then_some(self.interval),
            bandwidth,
            parallel: self.parallel.into(),
        };
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
        let search = KeySearch { outbound: client.clone(), clock: clock.clone() };
        let places = runtime.block_on(self.places(&search))?;
        let report = runtime.block_on(Box::pin(mirror::run(
            places,
            options,
            (client, clock),
            first_signal(),
        )));
        runtime.shutdown_background();
        let report = report?;
        output::print(&report, self.json)?;
        Ok(ExitCode::from(report.exit_code))
    }
}
