//! Judges the differences between a version and its copy: which are losses, and which tags and locks may change.

use std::collections::BTreeMap;

use s3_client::Observed;

use super::Harm;
use crate::details::{VersionDetails, VersionRetention};

const NANOS_PER_MILLI: i128 = 1_000_000;
const MILLIS_PER_SECOND: i128 = 1000;

pub(crate) type TagSet = BTreeMap<String, String>;

/// The relation between a version and the one that has its place in the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Counterpart {
    /// It has the same id. The source never rewrites such a version.
    SameId,
    /// It has the same key, and a copy there gets the source's date.
    DatedBySource,
    /// It has the same key, and a copy there gets the date of its upload.
    DatedByUpload,
}

/// A difference that only a new copy can mend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Mismatch {
    Content,
    /// With the name of the first header that differs.
    Metadata(String),
    /// A delete marker has taken the place of the bytes, as under suspended versioning.
    Deleted,
    /// Other bytes under the original's size, date and ETag. No ordinary write has this effect.
    WrongBytes,
}

pub(crate) struct Replacement {
    pub(crate) mismatch: Mismatch,
    pub(crate) counterpart: Counterpart,
    pub(crate) source_date_ns: i128,
    pub(crate) target_date_ns: i128,
}

/// A change to a version that leaves its bytes alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Amendment {
    Tags(TagSet),
    PlaceHold,
    ReleaseHold,
    Retention(VersionRetention),
}

/// The tags, the hold or the retention of a version are not known to be equal.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum DetailGap {
    Amend(Amendment, Harm),
    /// A mirror weakens no retention.
    RetainedLonger,
    Unknown(String),
}

impl Replacement {
    pub(crate) fn harm(&self) -> Harm {
        let source_ms = self.source_date_ns / NANOS_PER_MILLI;
        let target_ms = self.target_date_ns / NANOS_PER_MILLI;
        let may_be_newer = match self.counterpart {
            Counterpart::SameId => true,
            Counterpart::DatedBySource => target_ms > source_ms,
            // Some servers list whole seconds, so the write may be almost a second later.
            Counterpart::DatedByUpload if target_ms % MILLIS_PER_SECOND == 0 => {
                target_ms + MILLIS_PER_SECOND > source_ms
            }
            Counterpart::DatedByUpload => target_ms >= source_ms,
        };
        match self.mismatch {
            Mismatch::WrongBytes => Harm::Repair,
            Mismatch::Deleted => Harm::Loss,
            _ if may_be_newer => Harm::Loss,
            _ => Harm::None,
        }
    }

    pub(crate) fn difference(&self) -> String {
        let difference = match &self.mismatch {
            Mismatch::Content => "its size, ETag, date or bytes differ".to_owned(),
            Mismatch::Deleted => return "the source has deleted it".to_owned(),
            Mismatch::Metadata(header) => format!("its metadata differs in `{header}`"),
            Mismatch::WrongBytes => "its bytes differ".to_owned(),
        };
        if self.harm() == Harm::Loss && self.counterpart != Counterpart::SameId {
            format!("{difference}, and the target's object is newer")
        } else {
            difference
        }
    }
}

impl Amendment {
    pub(crate) fn difference(&self) -> &'static str {
        match self {
            Self::Tags(_) => "its tags differ",
            Self::PlaceHold | Self::ReleaseHold => "its legal hold differs",
            Self::Retention(_) => "its retention differs",
        }
    }
}

/// Empty only if tags, hold and retention are known on both sides, and equal.
pub(crate) fn detail_gaps(source: &VersionDetails, target: &VersionDetails) -> Vec<DetailGap> {
    let gaps = [
        gap("tags", &source.tags, &target.tags, tags_gap),
        gap("legal hold", &source.hold, &target.hold, |wanted, _| match wanted {
            Some(()) => DetailGap::Amend(Amendment::PlaceHold, Harm::None),
            None => DetailGap::Amend(Amendment::ReleaseHold, Harm::Loss),
        }),
        gap("retention", &source.retention, &target.retention, retention_gap),
    ];
    gaps.into_iter().flatten().collect()
}

fn gap<T: PartialEq>(
    name: &str,
    source: &Observed<T>,
    target: &Observed<T>,
    judge: fn(Option<&T>, Option<&T>) -> DetailGap,
) -> Option<DetailGap> {
    match (source.as_ref().known(), target.as_ref().known()) {
        (Ok(wanted), Ok(stored)) => (wanted != stored).then(|| judge(wanted, stored)),
        (Err(cause), _) | (_, Err(cause)) => {
            Some(DetailGap::Unknown(format!("its {name} cannot be read: {cause}")))
        }
    }
}

/// Tags have no date, so any tag that only the target has may be the newer one.
fn tags_gap(wanted: Option<&TagSet>, stored: Option<&TagSet>) -> DetailGap {
    let wanted = wanted.cloned().unwrap_or_default();
    let only_adds = stored.into_iter().flatten().all(|(key, value)| wanted.get(key) == Some(value));
    DetailGap::Amend(Amendment::Tags(wanted), if only_adds { Harm::None } else { Harm::Loss })
}

fn retention_gap(
    wanted: Option<&VersionRetention>,
    stored: Option<&VersionRetention>,
) -> DetailGap {
    let Some(wanted) = wanted else { return DetailGap::RetainedLonger };
    let is_stronger = |stored: &VersionRetention| {
        stored.until_ns > wanted.until_ns
            || (stored.mode == "COMPLIANCE" && wanted.mode != stored.mode)
    };
    if stored.is_some_and(is_stronger) {
        DetailGap::RetainedLonger
    } else {
        DetailGap::Amend(Amendment::Retention(wanted.clone()), Harm::None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_that_may_be_newer_is_a_loss() {
        for (counterpart, target_ms, harm) in [
            (Counterpart::DatedByUpload, 9_000, Harm::None),
            (Counterpart::DatedByUpload, 10_000, Harm::Loss),
            (Counterpart::DatedByUpload, 10_499, Harm::None),
            (Counterpart::DatedByUpload, 10_500, Harm::Loss),
            (Counterpart::DatedBySource, 10_500, Harm::None),
            (Counterpart::DatedBySource, 10_501, Harm::Loss),
            (Counterpart::SameId, 1, Harm::Loss),
        ] {
            let replacement = Replacement {
                mismatch: Mismatch::Content,
                counterpart,
                source_date_ns: 10_500_000_000,
                target_date_ns: target_ms * NANOS_PER_MILLI,
            };
            assert_eq!(replacement.harm(), harm, "{counterpart:?} at {target_ms}");
        }
    }

    #[test]
    fn a_retention_only_grows_and_an_unknown_one_equals_nothing() {
        let with = |retention| VersionDetails { retention, ..VersionDetails::default() };
        let retained = |mode: &str, until_ns| {
            with(Observed::Present(VersionRetention { mode: mode.to_owned(), until_ns }))
        };
        let stored = retained("COMPLIANCE", 5);
        for weaker in [with(Observed::Absent), retained("COMPLIANCE", 4), retained("GOVERNANCE", 6)]
        {
            assert_eq!(detail_gaps(&weaker, &stored), [DetailGap::RetainedLonger]);
        }
        let longer = detail_gaps(&retained("COMPLIANCE", 6), &stored);
        assert!(matches!(longer[..], [DetailGap::Amend(_, Harm::None)]));
        let unknown = with(Observed::Unknown("denied".to_owned()));
        assert!(matches!(detail_gaps(&unknown, &unknown)[..], [DetailGap::Unknown(_)]));
    }
}
