//! The storage classes to which a rule can move objects, and what each does on this cluster.

use serde::Serialize;

use crate::problem::Problem;
use crate::visit::Visit;

/// S3 refuses a move to this class.
const NO_TARGET: &str = "REDUCED_REDUNDANCY";

#[derive(Serialize)]
pub(in crate::pages::buckets) struct ClassChoice {
    pub(super) name: String,
    /// Whole sentences.
    pub(super) effect: String,
}

pub(in crate::pages::buckets) async fn choices(visit: &Visit) -> Result<Vec<ClassChoice>, Problem> {
    let effects = visit.config.control.engine.class_effects().await;
    let effects = effects.map_err(|failure| Problem::of_kind(failure.kind(), failure))?;
    let targets = effects.into_iter().filter(|class| class.name.as_str() != NO_TARGET);
    let choices = targets.map(|class| {
        let tier = class.tier;
        let place = match class.has_drives {
            true => format!("Its objects go to the {tier} drives."),
            false => {
                format!("The cluster has no {tier} drive, so its objects use the other drives.")
            }
        };
        let reading = match class.is_archive {
            true => "They cannot be read until you restore them with an S3 client.",
            false => "They stay readable.",
        };
        ClassChoice { name: class.name.as_str().to_owned(), effect: format!("{place} {reading}") }
    });
    Ok(choices.collect())
}
