//! Puts what expires into health and the metrics: this machine's certificates, and Vault's token.
//!
//! Not here: the cluster's authority, whose certificate has no end.

use std::sync::{Arc, Weak};

use control::health::{Findings, HealthCheck};
use front::tls::{ServedCertificate, ServedCertificates, ValidityPeriod, ValidityState};
use host::node::Node;
use net::Validity;
use runtime::{Clock, Runtime, Workers};
use types::UnixMillis;
use types::units::TimeSpan;
use vault::{VaultCondition, VaultTransit, VaultWatch};

use crate::config::ServerConfig;
use crate::listeners::EarlyListeners;

const TLS_EXPIRY: &str = "undercroft_tls_certificate_expiry_timestamp_seconds";
const NODE_EXPIRY: &str = "undercroft_node_certificate_expiry_timestamp_seconds";
const EXPIRING: &str = "undercroft_certificates_expiring";
const INVALID: &str = "undercroft_certificates_invalid";
const TOKEN_EXPIRY: &str = "undercroft_vault_token_expiry_timestamp_seconds";
const TOKEN_EXPIRING: &str = "undercroft_vault_token_expiring";
const VAULT_FAILING: &str = "undercroft_vault_failing";

/// The credentials of this process that have an end.
#[derive(Clone)]
pub(super) struct ExpiringCredentials {
    pub(super) vault: Option<Arc<VaultTransit>>,
    listeners: ServedCertificates,
    /// Weak, because the node's services own the health that owns this check.
    node: Weak<Node>,
    clock: Arc<dyn Clock>,
}

impl ExpiringCredentials {
    pub(super) fn new(
        config: &ServerConfig,
        early: &EarlyListeners,
        runtime: &Runtime,
    ) -> anyhow::Result<Self> {
        let vault = config.kms.vault(config.audit.outbound.proxies()?, runtime)?;
        let listeners = early.certificates();
        Ok(Self { vault, listeners, node: Weak::new(), clock: runtime.clock.clone() })
    }

    /// Starts the renewal of Vault's token, and returns the check.
    pub(super) fn watch(&self, node: Option<&Arc<Node>>, workers: &Workers) -> Self {
        if let Some(vault) = &self.vault {
            workers.start(VaultWatch(vault.clone()));
        }
        Self { node: node.map(Arc::downgrade).unwrap_or_default(), ..self.clone() }
    }
}

#[async_trait::async_trait]
impl HealthCheck for ExpiringCredentials {
    async fn findings(&self) -> Option<Findings> {
        let (mut found, now) = (Findings::default(), self.clock.now());
        let own = self.node.upgrade().and_then(|node| node.certificate());
        judge_certificates(&mut found, &self.listeners.list(), own, now);
        let vault = self.vault.as_ref().map(|vault| vault.condition());
        judge_vault(&mut found, vault.unwrap_or_default(), now);
        Some(found)
    }
}

fn judge_certificates(
    found: &mut Findings,
    served: &[ServedCertificate],
    own: Option<Validity>,
    now: UnixMillis,
) {
    let (mut expiring, mut invalid) = (0, 0);
    let mut judge = |name: &str, validity: ValidityPeriod, advice: &str| {
        let (state, distance) = validity.judge(now);
        let time = TimeSpan(distance);
        let (count, verdict) = match state {
            ValidityState::Valid => return,
            ValidityState::Expiring => (&mut expiring, format!("expires in {time}: {advice}")),
            ValidityState::Expired => (&mut invalid, format!("expired {time} ago: {advice}")),
            ValidityState::Premature => {
                (&mut invalid, format!("becomes valid only in {time}: check the clock"))
            }
        };
        *count += 1;
        found.problems.push(format!("{name} {verdict}"));
    };
    for ServedCertificate { file, renewed_by, validity, .. } in served {
        let advice = match renewed_by {
            Some(worker) => format!("GET /workers shows why {worker} has not renewed it"),
            None => "replace the file with a renewed certificate".to_owned(),
        };
        judge(&format!("the TLS certificate {}", file.display()), *validity, &advice);
    }
    if let Some(Validity { begins: not_before, ends: not_after }) = own {
        let validity = ValidityPeriod { not_before, not_after };
        let advice = "its renewal needs the keyring, the metadata, and a clock that a time server, the other machines \
             or `undercroft clock confirm` confirm";
        judge("the certificate that this node shows to its peers", validity, advice);
        found.gauges.push((NODE_EXPIRY, not_after.seconds()));
    }
    let first_end = served.iter().map(|it| it.validity.not_after.seconds()).min();
    found.gauges.extend(first_end.map(|end| (TLS_EXPIRY, end)));
    found.gauges.extend([(EXPIRING, expiring), (INVALID, invalid)]);
}

fn judge_vault(found: &mut Findings, condition: VaultCondition, now: UnixMillis) {
    let VaultCondition { failure, renewal_failure, token } = condition;
    found.gauges.extend([
        (VAULT_FAILING, failure.is_some().into()),
        (TOKEN_EXPIRING, token.is_some_and(|it| it.is_expiring).into()),
        (TOKEN_EXPIRY, token.map_or(0, |it| now.seconds().saturating_add(it.remaining.as_secs()))),
    ]);
    if let Some(reason) = failure {
        found.problems.push(format!(
            "objects whose keys Vault wraps cannot be read or written ({reason}): check Vault and the token in \
             `vault-token-file`"
        ));
    } else if let Some(reason) = renewal_failure {
        found.notes.push(format!(
            "Vault's token is not being renewed ({reason}): it needs Vault's policy `default`"
        ));
    }
    if let Some(token) = token.filter(|it| it.is_expiring || !it.is_periodic) {
        let end = match token.remaining.is_zero() {
            true => "has expired".to_owned(),
            false => {
                format!("expires in {}, and its renewals are limited", TimeSpan(token.remaining))
            }
        };
        let list = if token.is_expiring { &mut found.problems } else { &mut found.notes };
        list.push(format!(
            "Vault's token {end}: unless an agent replaces it, put a periodic token into `vault-token-file`"
        ));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use vault::TokenLife;

    use super::*;

    fn day(number: u64) -> UnixMillis {
        UnixMillis(number * 86_400_000)
    }

    #[test]
    fn a_certificate_that_was_not_renewed_is_a_problem() {
        let validity = ValidityPeriod { not_before: day(10), not_after: day(100) };
        let served = [ServedCertificate {
            file: "c".into(),
            renewed_by: Some("tls-acme"),
            validity,
            names: Vec::new(),
        }];
        for (today, expiring, invalid, words) in [
            (5, 0, 1, "valid only in 5 days"),
            (80, 0, 0, ""),
            (90, 1, 0, "c expires in 10 days: GET /workers shows why tls-acme"),
            (103, 1, 1, "to its peers expires in 7 days"),
            (112, 0, 2, "to its peers expired 2 days ago"),
        ] {
            let mut found = Findings::default();
            let own = Validity { begins: day(0), ends: day(110) };
            judge_certificates(&mut found, &served, Some(own), day(today));
            let ends = [(NODE_EXPIRY, 9_504_000), (TLS_EXPIRY, 8_640_000)];
            assert_eq!(found.gauges, [ends, [(EXPIRING, expiring), (INVALID, invalid)]].concat());
            assert_eq!(found.problems.len() as u64, expiring + invalid);
            assert!(found.problems.concat().contains(words), "{found:?}");
        }
    }

    #[test]
    fn a_token_with_a_final_end_is_a_note_and_then_a_problem() {
        for (is_periodic, is_expiring, counts) in
            [(true, false, (0, 0)), (false, false, (1, 0)), (false, true, (0, 1))]
        {
            let token =
                Some(TokenLife { remaining: Duration::from_secs(9), is_periodic, is_expiring });
            let mut found = Findings::default();
            judge_vault(&mut found, VaultCondition { token, ..Default::default() }, day(1));
            assert_eq!((found.notes.len(), found.problems.len()), counts);
            assert_eq!(
                found.gauges[1..],
                [(TOKEN_EXPIRING, is_expiring.into()), (TOKEN_EXPIRY, 86_409)]
            );
        }
    }
}
