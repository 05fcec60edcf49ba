//! The planner decides every change to a target. It does no I/O: facts come in, and a [`Permit`] or a refusal comes out.
//!
//! A store writes and removes only against a permit, and only this module can make one. A *loss* is a change that
//! destroys something which the source cannot give back. It needs all of these:
//!
//! 1. The places do not overlap ([`overlaps`]).
//! 2. The operator gave `--delete`.
//! 3. A whole pass found the source complete, healthy and not empty, and the removals within the operator's limits
//!    ([`survey`]). A listing may fail at its last page, so nothing is lost before the first pass has ended.
//! 4. The source is healthy now. For a removal, it has also denied the version in a request of its own
//!    ([`Mandate::judge_removal`]).

pub(crate) mod objects;
pub(crate) mod settings;
pub(crate) mod survey;

use s3_client::Observed;

/// Proof that the planner has allowed a change to the target.
#[derive(Debug)]
pub(crate) struct Permit(());

/// The cost of a change to the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Harm {
    /// It adds something, or replaces what the source has replaced since.
    None,
    /// It replaces the wrong bytes of a version with the original's.
    Repair,
    /// It destroys something that only the target has.
    Loss,
}

/// The changes that a run may make at present.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Mandate {
    /// `--dry-run`.
    Compare,
    /// `--repair-only`.
    Repair,
    /// Without `--delete`.
    Add,
    /// `--delete`, until the first pass has listed the whole source.
    Unsurveyed,
    /// `--delete` is suspended for this reason.
    Withheld(String),
    /// `--delete`, with a sound source.
    Delete,
}

/// The reason why a difference stays.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    OnlyComparing,
    NeedsDelete,
    /// The next pass decides.
    Postponed,
    Withheld(String),
    /// The source has gained the version since the listing.
    SourceHasIt,
}

/// Whether one place lies in the other. Names are canonical, and end in a slash.
pub(crate) fn overlaps(source: &str, target: &str) -> bool {
    source.starts_with(target) || target.starts_with(source)
}

impl Mandate {
    pub(crate) fn judge(&self, harm: Harm) -> Result<Permit, Refusal> {
        match (self, harm) {
            (Self::Repair, Harm::Repair) => Ok(Permit(())),
            (Self::Compare | Self::Repair, _) => Err(Refusal::OnlyComparing),
            (_, Harm::None | Harm::Repair) | (Self::Delete, Harm::Loss) => Ok(Permit(())),
            (Self::Add, Harm::Loss) => Err(Refusal::NeedsDelete),
            (Self::Unsurveyed, Harm::Loss) => Err(Refusal::Postponed),
            (Self::Withheld(reason), Harm::Loss) => Err(Refusal::Withheld(reason.clone())),
        }
    }

    /// `at_source` is the source's answer about this very version.
    pub(crate) fn judge_removal(&self, at_source: &Observed<()>) -> Result<Permit, Refusal> {
        let permit = self.judge(Harm::Loss)?;
        match at_source {
            Observed::Absent => Ok(permit),
            Observed::Present(()) => Err(Refusal::SourceHasIt),
            Observed::Unknown(cause) => Err(Refusal::Withheld(cause.clone())),
        }
    }

    pub(crate) fn allows_losses(&self) -> bool {
        *self == Self::Delete
    }

    /// Whether the run has `--delete` and may write, even if losses are suspended.
    pub(crate) fn seeks_losses(&self) -> bool {
        matches!(self, Self::Unsurveyed | Self::Withheld(_) | Self::Delete)
    }

    /// Suspends losses until a later pass grants them.
    pub(crate) fn withhold(&mut self, reason: &str) {
        if self.seeks_losses() {
            *self = Self::Withheld(reason.to_owned());
        }
    }

    pub(crate) fn grant(&mut self, _: survey::Clearance) {
        if self.seeks_losses() {
            *self = Self::Delete;
        }
    }
}

impl Refusal {
    /// The report's text for a `difference` that stays.
    pub(crate) fn explain(&self, difference: &str) -> String {
        match self {
            Self::OnlyComparing | Self::Postponed => difference.to_owned(),
            Self::NeedsDelete => {
                format!("{difference}; it was kept, and only --delete discards it")
            }
            Self::Withheld(reason) => format!("{difference}; it was kept, because {reason}"),
            Self::SourceHasIt => "it changed during the copy".to_owned(),
        }
    }
}
