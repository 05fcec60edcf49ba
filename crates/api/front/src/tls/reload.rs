//! The operator's certificates: read at the start, and again whenever the contents of their files change.
//!
//! The worker compares contents, not modification times or inodes, so it follows renames, swapped symbolic links and network
//! file systems alike. It acts only on contents that two consecutive reads agree on: a chain that is cut off after a whole
//! certificate would parse.

use std::path::PathBuf;
use std::time::Duration;

use aws_lc_rs::digest::{Context, SHA256};
use runtime::{Progress, Worker};

use super::certificate::{Certificate, Pem};
use super::{Shared, Source, TlsError, ValidityState};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The PEM files of one certificate. Both paths may name the same file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PemFiles {
    /// The server's certificate, then its intermediates.
    pub chain: PathBuf,
    /// The private key: PKCS#8, PKCS#1 or SEC1.
    pub key: PathBuf,
}

/// The worker that reloads the operator's certificates.
#[derive(Clone)]
pub(super) struct FileReload {
    pairs: Vec<WatchedPair>,
    pub(super) shared: Shared,
}

#[derive(Clone)]
struct WatchedPair {
    source: Source,
    files: PemFiles,
    /// What the latest read found.
    seen: Fingerprint,
    /// What was last installed or rejected.
    handled: Fingerprint,
    state: ValidityState,
}

/// The digest of both files, or the error that reading them gave.
type Fingerprint = Result<Vec<u8>, String>;

struct Contents {
    chain: Vec<u8>,
    key: Vec<u8>,
}

impl FileReload {
    /// Installs all certificates; fails on the first that is unusable.
    pub(super) async fn load(all: Vec<PemFiles>, shared: Shared) -> Result<Self, TlsError> {
        let mut pairs = Vec::with_capacity(all.len());
        for (index, files) in all.into_iter().enumerate() {
            let contents = read(&files, &shared).await;
            let (source, seen) = (Source::Files(index), fingerprint(&contents));
            let state = ValidityState::Valid;
            let mut pair = WatchedPair { source, files, handled: seen.clone(), seen, state };
            pair.install(&contents?, &shared)?;
            pair.watch_expiry(&shared);
            pairs.push(pair);
        }
        Ok(Self { pairs, shared })
    }
}

impl WatchedPair {
    async fn poll(&mut self, shared: &Shared) {
        let contents = read(&self.files, shared).await;
        let previous = std::mem::replace(&mut self.seen, fingerprint(&contents));
        if self.seen != previous || self.seen == self.handled {
            return;
        }
        self.handled = previous;
        match contents.and_then(|contents| self.install(&contents, shared)) {
            Ok(()) => {
                tracing::info!(file = %self.files.chain.display(), "reloaded a TLS certificate");
            }
            Err(error) => tracing::warn!(%error, "the previous TLS certificate stays in use"),
        }
    }

    fn install(&self, contents: &Contents, shared: &Shared) -> Result<(), TlsError> {
        let chain = Pem { path: &self.files.chain, bytes: &contents.chain };
        let key = Pem { path: &self.files.key, bytes: &contents.key };
        shared.resolver.set(self.source, Certificate::parse(chain, key)?);
        Ok(())
    }

    /// Warns once for each change. This machine's clock may be the one that is wrong, so the certificate stays in use.
    fn watch_expiry(&mut self, shared: &Shared) {
        let Some(certificate) = shared.resolver.get(self.source) else { return };
        let (state, _) = certificate.validity.judge(shared.clock.now());
        if std::mem::replace(&mut self.state, state) == state {
            return;
        }
        let file = self.files.chain.display();
        match state {
            ValidityState::Valid => {}
            ValidityState::Expiring => tracing::warn!(%file, "a TLS certificate expires soon"),
            ValidityState::Premature | ValidityState::Expired => {
                tracing::warn!(%file, "a TLS certificate has expired or is not valid yet; clients will refuse it");
            }
        }
    }
}

async fn read(files: &PemFiles, shared: &Shared) -> Result<Contents, TlsError> {
    let chain = shared.files.read(&files.chain).await?;
    Ok(Contents { chain, key: shared.files.read(&files.key).await? })
}

fn fingerprint(contents: &Result<Contents, TlsError>) -> Fingerprint {
    let contents = contents.as_ref().map_err(ToString::to_string)?;
    let mut digest = Context::new(&SHA256);
    digest.update(&contents.chain);
    digest.update(&contents.key);
    Ok(digest.finish().as_ref().to_vec())
}

#[async_trait::async_trait]
impl Worker for FileReload {
    fn name(&self) -> &'static str {
        "tls-reload"
    }

    fn about(&self) -> &'static str {
        "Reloads the TLS certificates when their files change."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        for pair in &mut self.pairs {
            pair.poll(&self.shared).await;
            pair.watch_expiry(&self.shared);
        }
        Ok(Progress::Idle(POLL_INTERVAL))
    }
}
