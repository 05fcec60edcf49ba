//! Cuts a list that an operation returns whole into pages.

use serde::Serialize;

use crate::problem::Problem;
use crate::visit::Visit;

const ROWS: usize = 50;

#[derive(Debug, Serialize)]
pub(super) struct ListPage<T> {
    rows: Vec<T>,
    total: usize,
    /// From 1.
    number: usize,
    last: usize,
}

impl<T> ListPage<T> {
    /// The page that the parameter `page` names.
    pub(super) fn asked(visit: &Visit, all: Vec<T>) -> Result<Self, Problem> {
        Ok(Self::numbered(visit.query.parsed("page")?.unwrap_or(1), all))
    }

    pub(super) fn map<U>(self, change: impl FnMut(T) -> U) -> ListPage<U> {
        let Self { rows, total, number, last } = self;
        ListPage { rows: rows.into_iter().map(change).collect(), total, number, last }
    }

    fn numbered(number: usize, all: Vec<T>) -> Self {
        let (total, last) = (all.len(), all.len().div_ceil(ROWS).max(1));
        let number = number.clamp(1, last);
        let rows = all.into_iter().skip((number - 1) * ROWS).take(ROWS).collect();
        Self { rows, total, number, last }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_out_of_range_gives_the_nearest_page() {
        let page = |number| ListPage::numbered(number, (0..=2 * ROWS).collect());
        assert_eq!((page(0).rows[0], page(2).rows[0], page(2).rows.len()), (0, ROWS, ROWS));
        assert_eq!((page(usize::MAX).number, page(usize::MAX).rows), (3, vec![2 * ROWS]));
        assert_eq!(ListPage::<u8>::numbered(7, Vec::new()).last, 1);
    }
}
