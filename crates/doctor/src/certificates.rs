//! The operator's TLS certificates: whether the server accepts them, and when they expire. The server renews its own certificates.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use front::tls::{PemFiles, Tls, TlsOptions};
use futures::future::join_all;
use runtime::RealClock;
use runtime::disk::RealDisk;
use types::UnixMillis;
use x509_parser::pem::Pem;
use x509_parser::time::ASN1Time;

use crate::probe::TimeLimit;
use crate::report::FindingTopic;
use crate::report::{DoctorFinding, span};

/// The remaining time that earns a warning. A short-lived certificate earns it in the last sixth of its life.
const EXPIRY_NOTICE: Duration = Duration::from_secs(14 * 24 * 3600);

pub(crate) struct CertificateFacts {
    path: PathBuf,
    /// The first and the last moment of validity, or the reason why the server refuses the files.
    validity: Result<(UnixMillis, UnixMillis), String>,
}

pub(crate) async fn gather(all: &[PemFiles], limit: TimeLimit) -> Vec<CertificateFacts> {
    join_all(all.iter().map(|files| async move {
        let validity = limit.wait(inspect(files.clone(), limit)).await;
        let late = || Err(format!("{} does not answer", files.chain.display()));
        CertificateFacts { path: files.chain.clone(), validity: validity.unwrap_or_else(late) }
    }))
    .await
}

async fn inspect(files: PemFiles, limit: TimeLimit) -> Result<(UnixMillis, UnixMillis), String> {
    let chain = files.chain.clone();
    let unknown = format!("the lifetime of {} cannot be read", chain.display());
    let options = TlsOptions {
        files: vec![files],
        acme: None,
        self_signed_names: Vec::new(),
        directory: PathBuf::new(),
    };
    let loaded = Tls::load(options, Arc::new(RealDisk), Arc::new(RealClock::new())).await;
    loaded.map_err(|error| error.to_string())?;
    limit.blocking(move || validity(&chain)).await.flatten().ok_or(unknown)
}

fn validity(chain: &Path) -> Option<(UnixMillis, UnixMillis)> {
    #[allow(clippy::disallowed_methods, reason = "configuration, not data")]
    let bytes = std::fs::read(chain).ok()?;
    let mut blocks = Pem::iter_from_buffer(bytes.strip_prefix(b"\xEF\xBB\xBF").unwrap_or(&bytes));
    let leaf = blocks.find_map(|block| block.ok().filter(|block| block.label == "CERTIFICATE"))?;
    let validity = leaf.parse_x509().ok()?.validity().clone();
    let millis = |time: ASN1Time| UnixMillis(u64::try_from(time.timestamp()).unwrap_or(0) * 1000);
    Some((millis(validity.not_before), millis(validity.not_after)))
}

pub(crate) fn judge(facts: &CertificateFacts, now: UnixMillis) -> DoctorFinding {
    let (tls, path) = (FindingTopic::Tls, facts.path.display());
    let (first, last) = match &facts.validity {
        Ok(validity) => *validity,
        Err(reason) => return tls.error(reason, "correct --tls-cert and --tls-key"),
    };
    let between =
        |from: UnixMillis, to: UnixMillis| Duration::from_millis(to.0.saturating_sub(from.0));
    let renew = "replace the file with a renewed certificate; a running server reloads it";
    let expiry = format!("{path} expires in {}", span(between(now, last)));
    if now < first {
        let message = format!("{path} becomes valid only in {}", span(between(now, first)));
        tls.error(message, "check the clock, or use the previous certificate until then")
    } else if now > last {
        tls.error(format!("{path} expired {} ago", span(between(last, now))), renew)
    } else if between(now, last) < EXPIRY_NOTICE.min(between(first, last) / 6) {
        tls.warning(expiry, renew)
    } else {
        tls.ok(expiry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FindingLevel as Level;

    #[test]
    fn a_certificate_is_judged_by_its_remaining_time() {
        let day = |number: u64| UnixMillis(number * 86_400_000);
        for (validity, level, words) in [
            (Ok((day(10), day(200))), Level::Ok, "expires in 100 days"),
            (Ok((day(10), day(110))), Level::Warning, "expires in 10 days"),
            (Ok((day(97), day(103))), Level::Ok, "expires in 3 days"),
            (Ok((day(10), day(95))), Level::Error, "expired 5 days ago"),
            (Ok((day(101), day(200))), Level::Error, "valid only in 24 hours"),
            (Err("another key".to_owned()), Level::Error, "another key"),
        ] {
            judge(&CertificateFacts { path: "/c".into(), validity }, day(100))
                .assert_is(level, words);
        }
    }
}
