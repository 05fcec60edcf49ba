//! The count of objects that precedes every form that gives up data.

use control::Operation;
use control::topology::losses::DataLoss;
use serde::Serialize;

use crate::fields::Fields;
use crate::problem::Problem;
use crate::visit::Visit;

#[derive(Debug, Serialize)]
pub(super) struct LossCount {
    words: String,
    /// The objects that cannot be read afterwards, for now or for good; `None` if the count failed.
    unreadable: Option<u64>,
    lost: Option<u64>,
}

impl LossCount {
    /// A count that fails is no error: an operator must still be able to ban a machine.
    pub(super) async fn take(visit: &Visit, count: impl Operation<Reply = DataLoss>) -> Self {
        Self::of(visit.operate(count).await)
    }

    fn of(counted: Result<DataLoss, Problem>) -> Self {
        let words = match &counted {
            Ok(loss) => loss.in_words(),
            Err(problem) => format!("The objects could not be counted: {}.", problem.message),
        };
        let loss = counted.ok();
        let unreadable = loss.as_ref().map(|it| it.unreadable_objects);
        Self { words, unreadable, lost: loss.map(|it| it.lost_objects) }
    }

    /// Refuses unless the operator has agreed to this loss or a greater one. The form's page may be hours old.
    pub(super) fn require_consent(&self, form: &Fields) -> Result<(), Problem> {
        if self.unreadable == Some(0) {
            return Ok(());
        }
        // An unknown loss is the greatest.
        let grew = |field, now: Option<u64>| -> Result<bool, Problem> {
            Ok(form.parsed::<u64>(field)?.is_some_and(|shown| now.is_none_or(|now| now > shown)))
        };
        if grew("unreadable", self.unreadable)? || grew("lost", self.lost)? {
            return Err(Problem::invalid(
                "Nothing was changed, because the count has changed. Read it again.",
            ));
        }
        let refusal = || Problem::invalid("Tick this box to give up the data.").at("agreed");
        form.is_checked("agreed").then_some(()).ok_or_else(refusal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consent_covers_only_the_loss_that_the_page_showed() {
        for (lost, form, is_allowed) in [
            (Some(0), "unreadable=0&lost=0", true),
            (Some(3), "unreadable=3&lost=3", false),
            (Some(3), "unreadable=3&lost=3&agreed=on", true),
            (Some(4), "unreadable=3&lost=3&agreed=on", false),
            (Some(3), "unreadable=3&lost=0&agreed=on", false),
            (None, "unreadable=3&lost=3&agreed=on", false),
            (None, "", false),
            (None, "agreed=on", true),
        ] {
            let loss = lost.map(|lost_objects| DataLoss {
                lost_objects,
                unreadable_objects: lost_objects,
                ..DataLoss::default()
            });
            let count = LossCount::of(loss.ok_or_else(|| Problem::invalid("no quorum")));
            let consent = count.require_consent(&Fields::parse(form.as_bytes()).expect("a form"));
            assert_eq!(consent.is_ok(), is_allowed, "{lost:?} {form}");
        }
    }
}
