//! The words for a certificate that is out of date, or that the peers refuse.
//!
//! Not here: its renewal (`renewal.rs`), and which certificates of peers count (`net/src/roster.rs`).

use std::path::Path;
use std::time::Duration;

use net::{LinkError, Refusal, Service, Tls, Validity};
use runtime::disk::Disk;
use types::units::TimeSpan;
use types::{NodeId, UnixMillis};

use super::{Facts, Node, exchange};

/// The timeout of a question to a peer.
const PATIENCE: Duration = Duration::from_secs(2);

/// Says that this machine's certificate is outside its dates at `now`, if it is.
pub fn certificate_fault(validity: Validity, now: UnixMillis) -> Option<String> {
    let span = |from: UnixMillis, to: UnixMillis| TimeSpan::from_millis(to.0 - from.0);
    let fault = if now > validity.ends {
        format!("expired {} ago", span(validity.ends, now))
    } else if now < validity.begins {
        format!("becomes valid only in {}, so the clock may be behind", span(now, validity.begins))
    } else {
        return None;
    };
    Some(format!("the certificate that this node shows to its peers {fault}"))
}

/// What follows from a [`certificate_fault`] for a machine that does not serve yet.
pub const CERTIFICATE_ADVICE: &str = "its peers accept it all the same, and it is renewed after the start: start the \
     other machines, and upgrade those that run 0.3 or older";

/// The [`certificate_fault`] of the machine whose metadata directory is `meta`. Reads only `node.json`, which needs no
/// keyring; `None` also if that file does not tell.
pub fn certificate_fault_at_rest(disk: &dyn Disk, meta: &Path, now: UnixMillis) -> Option<String> {
    certificate_fault(Facts::at_rest(disk, meta, &[]).ok()??.own_certificate()?, now)
}

/// How the peers answer a node that waits for the metadata.
pub(crate) struct PeerAnswers {
    /// The number of peers.
    pub(crate) peers: usize,
    /// The number of those that know this node as no member.
    pub(crate) refusing: usize,
    /// The reason to wait, if the dates of a certificate may be in the way.
    pub(crate) certificate_trouble: Option<String>,
}

impl Node {
    /// The dates of its certificate, once it has one.
    pub fn certificate(&self) -> Option<Validity> {
        self.directory.tls().map(Tls::validity)
    }

    /// Calls each peer.
    pub(crate) async fn ask_peers(&self) -> PeerAnswers {
        let clock = &*self.runtime.clock;
        let ask = |peer| async move {
            let link = self.directory.link(peer, Service::Cluster).ok()?;
            let answer = runtime::timeout(clock, PATIENCE, exchange(&*link, Vec::new())).await?;
            Some((peer, answer.err()?))
        };
        let peers = self.directory.addresses().into_keys();
        let answers = futures::future::join_all(peers.map(ask)).await;
        let peers = answers.len();
        let errors: Vec<_> = answers.into_iter().flatten().collect();
        let is_ban = |error: &LinkError| *error == LinkError::Refused(Refusal::Banned);
        let fault = self.certificate().and_then(|own| certificate_fault(own, clock.now()));
        PeerAnswers {
            peers,
            refusing: errors.iter().filter(|(_, error)| is_ban(error)).count(),
            certificate_trouble: certificate_trouble(fault, &errors),
        }
    }
}

/// Explains a wait, given the `fault` of this node's certificate and the `errors` of calls to its peers.
fn certificate_trouble(fault: Option<String>, errors: &[(NodeId, LinkError)]) -> Option<String> {
    let is_outdated = |error: &LinkError| *error == LinkError::Refused(Refusal::Outdated);
    if let Some((peer, _)) = errors.iter().find(|(_, error)| is_outdated(error)) {
        return Some(format!(
            "node {peer} refuses this machine's certificate, which has expired by that node's clock and is not the \
             newest one that it knows: this machine runs on an old copy of its files. Start it with its current drives"
        ));
    }
    let is_unknown = |error: &LinkError| *error == LinkError::Refused(Refusal::UnknownKey);
    if let Some((peer, _)) = errors.iter().find(|(_, error)| is_unknown(error)) {
        return Some(format!(
            "node {peer} has no record of this machine's key. After a join that lasts a second. Otherwise see \
             `undercroft status` on that node"
        ));
    }
    // A node of 0.3 refuses by a TLS alert, which reaches us only as text.
    let names_dates = |error: &LinkError| error.to_string().to_lowercase().contains("expired");
    let refusals = errors.iter().filter(|(_, error)| names_dates(error));
    let refusals: String =
        refusals.map(|(peer, error)| format!("; node {peer}: {error}")).collect();
    match fault {
        Some(fault) => Some(format!("{fault}; {CERTIFICATE_ADVICE}{refusals}")),
        None if refusals.is_empty() => None,
        None => Some(format!(
            "a certificate has expired: compare the machines' clocks, and upgrade those that run 0.3 or older{refusals}"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_names_the_certificate_only_if_its_dates_matter() {
        let day = |number: u64| UnixMillis(number * 86_400_000);
        let validity = Validity { begins: day(10), ends: day(100) };
        let absent = LinkError::Unreached("connection refused".to_owned());
        let alert = LinkError::Cut("received fatal alert: CertificateExpired".to_owned());
        for (today, error, words) in [
            (50, absent.clone(), None),
            (103, absent.clone(), Some("expired 3 days ago")),
            (5, absent, Some("valid only in 5 days")),
            (50, alert, Some("compare the machines' clocks")),
            (103, LinkError::Refused(Refusal::Outdated), Some("an old copy")),
        ] {
            let fault = certificate_fault(validity, day(today));
            let trouble = certificate_trouble(fault, &[(NodeId::new(1), error)]);
            assert_eq!(trouble.is_some(), words.is_some(), "{trouble:?}");
            assert!(trouble.unwrap_or_default().contains(words.unwrap_or_default()), "{words:?}");
        }
    }
}
