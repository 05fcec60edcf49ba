//! Asks the CA when to renew a certificate (ARI, RFC 9773). A CA that revokes one advises its renewal at once.

use std::time::Duration;

use instant_acme::CertificateIdentifier;
use types::UnixMillis;
use x509_parser::extensions::ParsedExtension;

use super::Acme;
use super::client::CaClient;
use crate::tls::certificate::Certificate;

const DEADLINE: Duration = Duration::from_secs(60);
/// The time between two questions, unless the CA names one between the two bounds.
const INTERVAL: Duration = Duration::from_secs(6 * 3600);
const INTERVAL_MIN: Duration = Duration::from_secs(60);
const INTERVAL_MAX: Duration = Duration::from_secs(24 * 3600);

/// The CA's latest advice for the current certificate.
#[derive(Default)]
pub(super) struct RenewalAdvice {
    /// `None` while the CA has given none.
    pub(super) renew_at: Option<UnixMillis>,
    /// Monotonic.
    next_question: Duration,
}

impl RenewalAdvice {
    /// Asks again if that is due. Without an answer the former advice stays.
    pub(super) async fn refresh(&mut self, acme: &Acme, certificate: &Certificate) {
        let clock = &*acme.shared.clock;
        if clock.monotonic() < self.next_question {
            return;
        }
        let answer = runtime::timeout(clock, DEADLINE, Box::pin(ask(acme, certificate))).await;
        let (renew_at, pause) = answer.flatten().unzip();
        self.renew_at = renew_at.or(self.renew_at);
        self.next_question = clock.monotonic() + pause.unwrap_or(INTERVAL);
    }
}

/// The moment for the renewal, and the pause before the next question.
async fn ask(acme: &Acme, certificate: &Certificate) -> Option<(UnixMillis, Duration)> {
    let (id, client) = (identifier(certificate)?, CaClient::new(acme).await.ok()?);
    let directory = client.get_json(&acme.options.directory_url).await?;
    let url = format!("{}/{id}", directory["renewalInfo"].as_str()?.trim_end_matches('/'));
    let advice = client.get_json(&url).await?;
    let millis = |name: &str| {
        let at = UnixMillis::parse_rfc3339(advice["suggestedWindow"][name].as_str()?)?;
        Some(at.floor_to_second().0)
    };
    let (start, end) = (millis("start")?, millis("end")?);
    // Clients must spread over the window. The signature's last byte is random, and the same after a restart.
    let share = u64::from(*certificate.key.cert.first()?.last()?);
    let pause = client.take_asked_pause().unwrap_or(INTERVAL).clamp(INTERVAL_MIN, INTERVAL_MAX);
    Some((UnixMillis(start + end.checked_sub(start)? / 256 * share), pause))
}

/// The name by which the CA knows a certificate.
pub(super) fn identifier(certificate: &Certificate) -> Option<CertificateIdentifier<'static>> {
    let (_, leaf) = x509_parser::parse_x509_certificate(certificate.key.cert.first()?).ok()?;
    let issuer =
        leaf.iter_extensions().find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::AuthorityKeyIdentifier(issuer) => issuer.key_identifier.as_ref(),
            _ => None,
        })?;
    Some(CertificateIdentifier::new(issuer.0.into(), leaf.raw_serial().into()))
}
