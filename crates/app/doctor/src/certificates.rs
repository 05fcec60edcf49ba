//! The operator's TLS certificates: whether the server accepts them, and when they expire. The server renews its own certificates.

use std::path::PathBuf;
use std::sync::Arc;

use front::tls::{PemFiles, Tls, TlsOptions, ValidityPeriod, ValidityState};
use futures::future::join_all;
use runtime::RealClock;
use runtime::disk::RealDisk;
use types::UnixMillis;
use types::units::TimeSpan;

use crate::probe::TimeLimit;
use crate::report::DoctorFinding;
use crate::report::FindingTopic;

pub(crate) struct CertificateFacts {
    path: PathBuf,
    /// The error is the reason why the server refuses the files.
    validity: Result<ValidityPeriod, String>,
}

pub(crate) async fn gather(all: &[PemFiles], limit: TimeLimit) -> Vec<CertificateFacts> {
    join_all(all.iter().map(|files| async move {
        let validity = limit.wait(inspect(files.clone())).await;
        let late = || Err(format!("{} does not answer", files.chain.display()));
        CertificateFacts { path: files.chain.clone(), validity: validity.unwrap_or_else(late) }
    }))
    .await
}

async fn inspect(files: PemFiles) -> Result<ValidityPeriod, String> {
    let unknown = format!("the lifetime of {} cannot be read", files.chain.display());
    let options = TlsOptions {
        files: vec![files],
        acme: None,
        self_signed_names: Vec::new(),
        directory: PathBuf::new(),
    };
    let loaded = Tls::load(options, Arc::new(RealDisk), Arc::new(RealClock::new())).await;
    let served = loaded.map_err(|error| error.to_string())?.certificates().list();
    served.first().map(|certificate| certificate.validity).ok_or(unknown)
}

pub(crate) fn judge(facts: &CertificateFacts, now: UnixMillis) -> DoctorFinding {
    let (tls, path) = (FindingTopic::Tls, facts.path.display());
    let (state, distance) = match &facts.validity {
        Ok(validity) => validity.judge(now),
        Err(reason) => return tls.error(reason, "correct --tls-cert and --tls-key"),
    };
    let time = TimeSpan(distance);
    let renew = "replace the file with a renewed certificate; a running server reloads it";
    match state {
        ValidityState::Premature => tls.error(
            format!("{path} becomes valid only in {time}"),
            "check the clock, or use the previous certificate until then",
        ),
        ValidityState::Expired => tls.error(format!("{path} expired {time} ago"), renew),
        ValidityState::Expiring => tls.warning(format!("{path} expires in {time}"), renew),
        ValidityState::Valid => tls.ok(format!("{path} expires in {time}")),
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
            let validity =
                validity.map(|(not_before, not_after)| ValidityPeriod { not_before, not_after });
            judge(&CertificateFacts { path: "/c".into(), validity }, day(100))
                .assert_is(level, words);
        }
    }
}
