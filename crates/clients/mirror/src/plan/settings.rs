//! Decides about the settings of buckets, and about the import of identities.
//!
//! A setting has no date, so a difference does not show which side has changed. Even a setting that the target lacks
//! may have been removed there: its return would publish a bucket again, or expire its objects. Every change therefore
//! counts as a loss, except the first copy of a setting into a new bucket.

use minio_forms::identities::ImportMode;
use s3_client::Observed;

use super::{Harm, Mandate, Permit, Refusal};

/// One setting of one bucket on both sides.
pub(crate) struct SettingFacts<'a, T> {
    pub(crate) source: &'a Observed<T>,
    pub(crate) target: &'a Observed<T>,
    /// Set while the target's bucket awaits its first copy of this setting.
    pub(crate) is_pending: bool,
    /// Set if the target has the value that a new bucket gets.
    pub(crate) has_default: bool,
    /// Cleared for a setting that a mirror never removes.
    pub(crate) is_removable: bool,
}

#[derive(Debug)]
pub(crate) enum SettingStep<'a, T> {
    Equal,
    /// With the cause.
    Unknown(&'a str),
    /// Only the target has it, and no run removes it.
    TargetsOwn,
    Put {
        value: &'a T,
        harm: Harm,
        permit: Permit,
    },
    Remove(Permit),
    Keep {
        difference: &'static str,
        refusal: Refusal,
    },
}

impl<'a, T: PartialEq> SettingFacts<'a, T> {
    pub(crate) fn decide(&self, mandate: &Mandate) -> SettingStep<'a, T> {
        let put = |value, is_first: bool, difference| {
            let harm = if is_first { Harm::None } else { Harm::Loss };
            match mandate.judge(harm) {
                Ok(permit) => SettingStep::Put { value, harm, permit },
                Err(refusal) => SettingStep::Keep { difference, refusal },
            }
        };
        match (self.source, self.target) {
            (Observed::Unknown(cause), _) | (_, Observed::Unknown(cause)) => {
                SettingStep::Unknown(cause)
            }
            (Observed::Absent, Observed::Absent) => SettingStep::Equal,
            (Observed::Absent, Observed::Present(_)) if !self.is_removable => {
                SettingStep::TargetsOwn
            }
            (Observed::Absent, Observed::Present(_)) => match mandate.judge(Harm::Loss) {
                Ok(permit) => SettingStep::Remove(permit),
                Err(refusal) => {
                    SettingStep::Keep { difference: "exists only in the target", refusal }
                }
            },
            (Observed::Present(value), Observed::Absent) => put(
                value,
                self.is_pending,
                "is missing in the target, which may be a deliberate change",
            ),
            (Observed::Present(value), Observed::Present(stored)) if value == stored => {
                SettingStep::Equal
            }
            (Observed::Present(value), Observed::Present(_)) => {
                put(value, self.is_pending && self.has_default, "differs in the target")
            }
        }
    }
}

impl Refusal {
    /// As [`Self::explain`], for a difference that may be a removal in the target.
    pub(crate) fn explain_state(&self, difference: &str) -> String {
        match self {
            Self::NeedsDelete => {
                format!("{difference}; without --delete, the target's state is kept")
            }
            Self::Withheld(reason) => {
                format!("{difference}; the target's state is kept, because {reason}")
            }
            _ => difference.to_owned(),
        }
    }
}

/// The target remembers its imports, so it decides about each identity itself, within this mode.
pub(crate) fn import_mode(mandate: &Mandate) -> ImportMode {
    if mandate.allows_losses() {
        ImportMode::Overwrite
    } else if mandate.judge(Harm::None).is_ok() {
        ImportMode::Merge
    } else {
        ImportMode::Compare
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(facts: &SettingFacts<'_, u32>, mandate: &Mandate) {
        let step = facts.decide(mandate);
        let is_unknown = facts.source.is_unknown() || facts.target.is_unknown();
        assert_eq!(matches!(step, SettingStep::Unknown(_)), is_unknown);
        assert_eq!(matches!(step, SettingStep::Equal), !is_unknown && facts.source == facts.target);
        let is_untouched =
            facts.is_pending && (facts.has_default || *facts.target == Observed::Absent);
        match step {
            SettingStep::Remove(_) => {
                assert_eq!(*mandate, Mandate::Delete);
                assert_eq!(*facts.source, Observed::Absent);
            }
            SettingStep::Put { .. } => {
                assert!(!matches!(mandate, Mandate::Compare | Mandate::Repair));
                assert!(is_untouched || *mandate == Mandate::Delete);
            }
            SettingStep::Keep { .. } => assert_ne!(*mandate, Mandate::Delete),
            _ => {}
        }
    }

    #[test]
    fn no_case_acts_on_an_unknown_setting_or_loses_one_without_delete() {
        let states = [
            Observed::Absent,
            Observed::Present(30),
            Observed::Present(3650),
            Observed::Unknown("denied".to_owned()),
        ];
        let mandates = [
            Mandate::Compare,
            Mandate::Repair,
            Mandate::Add,
            Mandate::Unsurveyed,
            Mandate::Withheld("drives are offline".to_owned()),
            Mandate::Delete,
        ];
        for source in &states {
            for target in &states {
                for flags in 0..8 {
                    let facts = SettingFacts {
                        source,
                        target,
                        is_pending: flags & 1 != 0,
                        has_default: flags & 2 != 0,
                        is_removable: flags & 4 != 0,
                    };
                    mandates.iter().for_each(|mandate| check(&facts, mandate));
                }
            }
        }
    }
}
