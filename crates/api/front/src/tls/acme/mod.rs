//! Obtains a certificate from an ACME CA (RFC 8555), stores it, and renews it at two thirds of its lifetime, or
//! earlier on the CA's advice.
//!
//! The server never waits for the CA: until the first certificate arrives, the resolver serves those of the other sources.

mod advice;
mod challenges;
mod client;
mod order;
mod schedule;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use outbound::{ProxyRules, TrustedRoots};
use runtime::{Progress, Worker};
use types::UnixMillis;

use super::certificate::Certificate;
use super::{Shared, Source, TlsError};
use advice::RenewalAdvice;
use challenges::Challenges;
use order::{CertificateOrder, OrderError};
use schedule::OrderSchedule;

/// The worker looks at the wall clock at least this often: it may jump, and a machine may sleep.
const MAX_SLEEP: Duration = Duration::from_secs(3600);

/// Which certificate to order, and from which CA. Passing these options agrees to the CA's terms of service.
#[derive(Clone, Debug)]
pub struct AcmeOptions {
    /// The DNS names of the certificate, in lower case and without wildcards.
    pub domains: Vec<String>,
    /// The contact address of a new account.
    pub email: Option<String>,
    /// The URL of the CA's directory.
    pub directory_url: String,
    /// A PEM file with the root that signed the CA's own HTTPS certificate; `None` trusts the system's roots.
    pub root_file: Option<PathBuf>,
    /// The proxies on the way to the CA.
    pub proxies: ProxyRules,
    /// Where to answer HTTP-01 challenges; `None` answers TLS-ALPN-01 on the TLS listeners instead.
    pub http_listen: Option<SocketAddr>,
}

/// The options and files for one CA.
#[derive(Clone)]
pub(super) struct Acme {
    options: AcmeOptions,
    account_file: PathBuf,
    certificate_file: PathBuf,
    shared: Shared,
}

impl Acme {
    /// Installs the certificate that an earlier start got from this CA.
    pub(super) async fn load(
        options: AcmeOptions,
        directory: &Path,
        shared: Shared,
    ) -> Result<Self, TlsError> {
        if let Some(path) = &options.root_file {
            let pem = shared.files.read(path).await?;
            TrustedRoots::empty().add_pem(&pem).map_err(|_| TlsError::AcmeRoot(path.clone()))?;
        }
        // Each CA has a directory of its own, so a move from staging to production reuses nothing.
        let hash = digest(&SHA256, options.directory_url.as_bytes());
        let id = types::hex::encode(&hash.as_ref()[..8]);
        let directory = directory.join(format!("acme-{id}"));
        let certificate_file = directory.join("certificate-key.pem");
        let account_file = directory.join("account.json");
        let acme = Self { options, account_file, certificate_file, shared };
        acme.install_stored().await?;
        Ok(acme)
    }

    /// Shows the certificate of an earlier start.
    pub(super) async fn install_stored(&self) -> Result<(), TlsError> {
        let Some(pem) = self.shared.files.read_if_exists(&self.certificate_file).await? else {
            return Ok(());
        };
        match Certificate::parse_bundle(&self.certificate_file, &pem) {
            Ok(certificate) => self.shared.resolver.set(Source::Acme, certificate),
            Err(_) => {
                let file = self.certificate_file.display();
                tracing::warn!(%file, "the stored ACME certificate is damaged; ordering a new one");
            }
        }
        Ok(())
    }

    /// Binds the HTTP-01 listener if there is one. It serves until the worker is dropped.
    pub(super) async fn start(self) -> Result<AcmeRenewal, TlsError> {
        let challenges = match self.options.http_listen {
            Some(address) => Challenges::http(address, self.shared.clock.clone()).await?,
            None => Challenges::TlsAlpn(Arc::clone(&self.shared.resolver)),
        };
        let (schedule, order, advice) = Default::default();
        Ok(AcmeRenewal {
            acme: self,
            challenges,
            schedule,
            order,
            advice,
            unsaved: None,
            failure: None,
        })
    }

    /// The certificate in use, if it lists all domains.
    fn current(&self) -> Option<Certificate> {
        let lists_all =
            |current: &Certificate| self.options.domains.iter().all(|d| current.lists(d));
        self.shared.resolver.get(Source::Acme).filter(lists_all)
    }
}

/// The worker that orders and renews the certificate.
pub(super) struct AcmeRenewal {
    acme: Acme,
    challenges: Challenges,
    schedule: OrderSchedule,
    order: CertificateOrder,
    advice: RenewalAdvice,
    /// A certificate that is in use but not yet on disk. A failing disk must not cause more orders.
    unsaved: Option<String>,
    /// Why the latest order failed. Each step reports it until an order succeeds, so that `/health` shows it.
    failure: Option<String>,
}

impl AcmeRenewal {
    async fn renew(&mut self) -> Result<(), OrderError> {
        let Shared { resolver, clock, .. } = &self.acme.shared;
        let ordered = self.order.attempt(&self.acme, &self.challenges).await;
        self.challenges.clear();
        let pem = ordered?;
        let certificate = Certificate::parse_bundle(&self.acme.certificate_file, pem.as_bytes());
        let certificate = certificate.map_err(|_| OrderError::UnusableCertificate)?;
        self.schedule.succeeded(clock.monotonic(), certificate.lifetime());
        resolver.set(Source::Acme, certificate);
        self.advice = RenewalAdvice::default();
        self.unsaved = Some(pem);
        Ok(())
    }

    async fn save(&mut self) -> Result<(), TlsError> {
        if let Some(pem) = &self.unsaved {
            self.acme.shared.files.replace(&self.acme.certificate_file, pem.as_bytes()).await?;
            self.unsaved = None;
            let domains = self.acme.options.domains.join(",");
            tracing::info!(domains, "obtained a TLS certificate by ACME");
        }
        Ok(())
    }

    fn until_next_order(&self) -> Duration {
        let (now, monotonic) = (self.acme.shared.clock.now(), self.acme.shared.clock.monotonic());
        let by_age = self.acme.current().map_or(Duration::ZERO, |it| it.until_renewal(now));
        let until = |at: UnixMillis| Duration::from_millis(at.0.saturating_sub(now.0));
        // To a wall clock that is far ahead, all advice looks due.
        let is_plausible = self.acme.current().is_some_and(|it| it.is_valid_at(now));
        let by_advice = self.advice.renew_at.filter(|_| is_plausible).map_or(Duration::MAX, until);
        let by_age = by_age.max(self.schedule.pause(monotonic));
        by_age.min(by_advice.max(self.schedule.pause_if_advised(monotonic)))
    }
}

#[async_trait::async_trait]
impl Worker for AcmeRenewal {
    fn name(&self) -> &'static str {
        "tls-acme"
    }

    fn about(&self) -> &'static str {
        "Obtains the TLS certificate from the ACME CA, and renews it."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        if let Some(current) = self.acme.current() {
            self.advice.refresh(&self.acme, &current).await;
        }
        if self.until_next_order().is_zero() {
            self.failure = self.renew().await.err().map(|error| {
                let now = self.acme.shared.clock.monotonic();
                let asked = self.order.take_asked_pause();
                self.schedule.failed(now, error.counts_against_rate_limits(), asked);
                let url = &self.acme.options.directory_url;
                format!("no certificate from {url}: {error}; the current certificate stays in use")
            });
        }
        self.save().await.map_err(|error| error.to_string())?;
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        Ok(Progress::Idle(self.until_next_order().min(MAX_SLEEP)))
    }

    fn round_asked(&mut self) {
        (self.schedule, self.advice) = Default::default();
    }
}
