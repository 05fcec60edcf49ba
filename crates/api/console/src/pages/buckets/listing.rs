//! The parts that the lists of buckets, tables and queues share.

use serde::Serialize;

use crate::problem::Problem;
use crate::visit::Visit;

/// Bounds the requests that confirm the names in a user's policies.
pub(in crate::pages) const CANDIDATES_MAX: usize = 200;

/// One page of a list that is in memory.
#[derive(Serialize)]
pub(in crate::pages) struct ListPage<T> {
    pub(in crate::pages) rows: Vec<T>,
    /// Pages and rows count from 1.
    number: usize,
    first: usize,
    last: usize,
    total: usize,
}

impl<T> ListPage<T> {
    /// A number beyond the end gives the last page, as after the deletion of its only row.
    pub(in crate::pages) fn of(all: Vec<T>, asked: &str, size: usize) -> Self {
        let total = all.len();
        let number = asked.parse().unwrap_or(1).clamp(1, total.div_ceil(size).max(1));
        let skipped = (number - 1) * size;
        let rows: Vec<_> = all.into_iter().skip(skipped).take(size).collect();
        Self { number, first: skipped + 1, last: skipped + rows.len(), total, rows }
    }
}

/// The resource parts of the ARNs of `service` that the visitor's own policies name, with `*` for each wildcard.
pub(in crate::pages) async fn named_resources(
    visit: &Visit,
    service: &str,
) -> Result<Vec<String>, Problem> {
    let (principal, context) = (visit.login()?.key.principal(), visit.context());
    let arns = Box::pin(visit.config.control.gate.named_resources(&principal, &context)).await;
    let arns = arns.map_err(|refusal| Problem::of_kind(refusal.kind(), refusal))?;
    let resource = |arn: &String| match arn.splitn(6, ':').collect::<Vec<_>>()[..] {
        [_, _, own, _, _, resource] if own == service || own == "*" => Some(resource.to_owned()),
        _ => None,
    };
    Ok(arns.iter().filter_map(resource).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_names_a_page_that_exists() {
        for (asked, rows) in [("", [1, 2].as_slice()), ("0", &[1, 2]), ("2", &[3]), ("99", &[3])] {
            assert_eq!(ListPage::of(vec![1, 2, 3], asked, 2).rows, rows, "{asked}");
        }
        assert_eq!(ListPage::of(Vec::<u8>::new(), "7", 2).number, 1);
    }
}
