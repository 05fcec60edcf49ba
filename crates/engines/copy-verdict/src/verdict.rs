//! The verdict and its evidence.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Whether a copy can be read. Of several copies that are all needed, the greatest state stands for all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CopyState {
    /// It was examined, and can be read.
    Readable,
    /// It was not examined, or the examination had no result.
    Unknown,
    /// It was examined, and cannot be read.
    Lost,
}

/// The result of examining a copy. Its serialized form only relays a verdict to another machine or site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyVerdict {
    evidence: CopyEvidence,
    /// The time since the examination. Each holder only raises it, so no two clocks are compared.
    age_ms: u64,
}

/// The proof that a copy was readable. Whatever reports success takes one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadableCopy(CopyVerdict);

/// The reason why an examination has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyDoubt {
    /// Drives may return with the shards.
    DrivesOffline,
    /// The site's records were restored, and may name places that the shards have left.
    Recovering,
    /// The site's census of shards is out of date.
    Uncounted,
    /// Records cannot be decoded.
    DamagedRecords,
    /// The holder has not answered, or has refused.
    NoAnswer,
    /// Nothing that is known of the copy identifies its bytes.
    NoDigest,
    /// No examination has ended. A verdict of a newer release reads as this too.
    #[serde(other)]
    NotExamined,
}

/// What was seen. The names are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CopyEvidence {
    RecordOnly,
    ShardsPresent,
    Census,
    RepairQueue,
    Receipt,
    Description,
    BytesRead,
    ShardsMissing,
    ReadsFail,
    Absent,
    OtherContent,
    #[serde(untagged)]
    Doubt(CopyDoubt),
}

impl CopyVerdict {
    pub(crate) const fn fresh(evidence: CopyEvidence) -> Self {
        Self { evidence, age_ms: 0 }
    }

    /// The verdict of an examination without a result.
    pub const fn unknown(doubt: CopyDoubt) -> Self {
        Self::fresh(CopyEvidence::Doubt(doubt))
    }

    /// Whether the copy can be read.
    pub fn state(&self) -> CopyState {
        use CopyEvidence::*;
        match self.evidence {
            RecordOnly | ShardsPresent | Census | RepairQueue | Receipt | Description
            | BytesRead => CopyState::Readable,
            ShardsMissing | ReadsFail | Absent | OtherContent => CopyState::Lost,
            Doubt(_) => CopyState::Unknown,
        }
    }

    /// Whether the state is [`CopyState::Readable`].
    pub fn is_readable(&self) -> bool {
        self.state() == CopyState::Readable
    }

    /// Whether the state is [`CopyState::Lost`].
    pub fn is_lost(&self) -> bool {
        self.state() == CopyState::Lost
    }

    /// Whether it is lost for good. Whatever gives data up needs this. A copy whose drives fail to read it is only
    /// [`CopyState::Lost`]: a bad sector calls for a refill, but the error may also pass.
    pub fn is_proven_lost(&self) -> bool {
        self.is_lost() && self.evidence != CopyEvidence::ReadsFail
    }

    /// The proof, if the copy is readable.
    pub fn readable(self) -> Option<ReadableCopy> {
        self.is_readable().then_some(ReadableCopy(self))
    }

    /// The reason, if the state is unknown.
    pub fn doubt(&self) -> Option<CopyDoubt> {
        match self.evidence {
            CopyEvidence::Doubt(doubt) => Some(doubt),
            _ => None,
        }
    }

    /// The time since the examination.
    pub fn age(&self) -> Duration {
        Duration::from_millis(self.age_ms)
    }

    /// The same verdict, `time` later.
    #[must_use]
    pub fn aged(self, time: Duration) -> Self {
        let by = u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
        Self { age_ms: self.age_ms.saturating_add(by), ..self }
    }

    /// The verdict on a copy that needs both parts: the worse of the two, with the age of the older.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        let is_worse =
            other.state() > self.state() || (other.is_proven_lost() && !self.is_proven_lost());
        let worse = if is_worse { other } else { self };
        Self { age_ms: self.age_ms.max(other.age_ms), ..worse }
    }

    /// The evidence, as a clause for operators.
    pub fn evidence(&self) -> &'static str {
        match self.evidence {
            CopyEvidence::RecordOnly => "its record is all of it",
            CopyEvidence::ShardsPresent => "its drives have confirmed the shards",
            CopyEvidence::Census => "their drives are sound, and no check has met a loss",
            CopyEvidence::RepairQueue => "release 0.4 has judged only its repair queue",
            CopyEvidence::Receipt => "the target has confirmed the digest of what it stored",
            CopyEvidence::Description => "the target describes it with the right digest",
            CopyEvidence::BytesRead => "its bytes were read",
            CopyEvidence::ShardsMissing => "its drives lack more shards than the parity covers",
            CopyEvidence::ReadsFail => "its drives fail to read it",
            CopyEvidence::Absent => "the target lacks it",
            CopyEvidence::OtherContent => "the target has other bytes",
            CopyEvidence::Doubt(CopyDoubt::DrivesOffline) => "drives with its shards are offline",
            CopyEvidence::Doubt(CopyDoubt::Recovering) => {
                "the site was restored, and has not finished the search of its drives"
            }
            CopyEvidence::Doubt(CopyDoubt::Uncounted) => "the site is counting its shards",
            CopyEvidence::Doubt(CopyDoubt::DamagedRecords) => "records of the site are damaged",
            CopyEvidence::Doubt(CopyDoubt::NoAnswer) => "its holder has not answered",
            CopyEvidence::Doubt(CopyDoubt::NoDigest) => "no digest identifies its bytes",
            CopyEvidence::Doubt(CopyDoubt::NotExamined) => "no examination has ended yet",
        }
    }
}

impl ReadableCopy {
    /// The verdict that it stems from.
    pub fn verdict(&self) -> CopyVerdict {
        self.0
    }
}

impl fmt::Display for CopyState {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Readable => "readable",
            Self::Unknown => "unknown",
            Self::Lost => "lost",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_doubt_spoils_a_readable_copy_and_hides_no_loss() {
        let old = CopyVerdict::fresh(CopyEvidence::Census).aged(Duration::from_micros(4001));
        let doubt = CopyVerdict::unknown(CopyDoubt::NoAnswer);
        let lost = CopyVerdict::fresh(CopyEvidence::ShardsMissing);
        assert_eq!(old.and(doubt).readable(), None);
        assert_eq!(doubt.and(old).age(), Duration::from_millis(5));
        assert!(doubt.and(lost).is_lost() && lost.and(doubt).is_lost());
    }

    #[test]
    fn failing_reads_prove_no_loss_and_hide_none() {
        let failing = CopyVerdict::fresh(CopyEvidence::ReadsFail);
        let lost = CopyVerdict::fresh(CopyEvidence::ShardsMissing);
        assert!(failing.is_lost() && !failing.is_proven_lost());
        assert!(failing.and(lost).is_proven_lost() && lost.and(failing).is_proven_lost());
    }

    #[test]
    fn the_relayed_form_stays_and_new_evidence_is_unknown() {
        let read = |text: &str| serde_json::from_str::<CopyVerdict>(text).unwrap();
        for (text, evidence) in [
            (r#"{"evidence":"census","age_ms":0}"#, CopyEvidence::Census),
            (r#"{"evidence":"uncounted","age_ms":0}"#, CopyEvidence::Doubt(CopyDoubt::Uncounted)),
        ] {
            assert_eq!(serde_json::to_string(&CopyVerdict::fresh(evidence)).unwrap(), text);
            assert_eq!(read(text), CopyVerdict::fresh(evidence));
        }
        assert_eq!(read(r#"{"evidence":"oracle","age_ms":0}"#).state(), CopyState::Unknown);
    }
}
