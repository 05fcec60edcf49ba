//! A parsed query.

use std::cmp::Ordering;

use crate::error::{SelectError, SelectResult, clip};
use crate::functions::Function;
use crate::value::Node;

#[derive(Debug, Default)]
pub(crate) struct Query {
    /// The name and the expression of each column of the result; none for `SELECT *`.
    pub(crate) columns: Vec<(String, Expr)>,
    /// The way from each root of a JSON file to its records.
    pub(crate) from: Vec<PathStep>,
    pub(crate) filter: Option<Expr>,
    pub(crate) limit: Option<u64>,
    /// The paths that [`Expr::Path`] names, from the record on.
    pub(crate) paths: Vec<Vec<PathStep>>,
    /// The calls that [`Expr::Total`] names. With any, the result is one record.
    pub(crate) aggregates: Vec<(Aggregate, Expr)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PathStep {
    /// A member. Case matters only if the name was quoted.
    Name {
        text: String,
        is_exact: bool,
    },
    Index(usize),
    /// `[*]` or `.*`.
    Each,
}

#[derive(Debug)]
pub(crate) enum Expr {
    Literal(Node),
    Missing,
    Path(usize),
    Total(usize),
    And(Box<[Expr; 2]>),
    Or(Box<[Expr; 2]>),
    Not(Box<Expr>),
    Compare(Comparison, Box<[Expr; 2]>),
    /// A value and its two bounds.
    Between(Box<[Expr; 3]>),
    /// A value and the candidates. A candidate that is a list stands for its items.
    In(Box<Expr>, Vec<Expr>),
    /// The operand, each `WHEN` with its `THEN`, and the `ELSE`.
    Case(Option<Box<Expr>>, Vec<[Expr; 2]>, Box<Expr>),
    Coalesce(Vec<Expr>),
    Call(Function, Vec<Expr>),
}

/// Whether a comparison holds for a lower, an equal and a greater left side.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Comparison(pub(crate) [bool; 3]);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Aggregate {
    Count,
    Sum,
    Avg,
    Min,
    Max,
}

impl Comparison {
    pub(crate) const EQUAL: Self = Self([false, true, false]);
    pub(crate) const AT_LEAST: Self = Self([false, true, true]);
    pub(crate) const AT_MOST: Self = Self([true, true, false]);

    pub(crate) fn holds(self, order: Ordering) -> bool {
        self.0[(order as i8 + 1) as usize]
    }

    /// The same with its sides exchanged.
    pub(crate) fn mirrored(self) -> Self {
        Self([self.0[2], self.0[1], self.0[0]])
    }
}

impl PathStep {
    /// The position among `names` that this step names. An exact match comes first; a tie is an error.
    pub(crate) fn position<'n>(
        &self,
        names: impl Iterator<Item = &'n str> + Clone,
    ) -> SelectResult<Option<usize>> {
        let Self::Name { text, .. } = self else { return Ok(None) };
        let has_exact = names.clone().any(|name| name == text);
        let is_match = |name: &str| if has_exact { name == text } else { self.names(name) };
        let mut found = names.enumerate().filter(|(_, name)| is_match(name));
        let first = found.next();
        if found.next().is_some() {
            let message = format!(
                "{:?} names several fields; write its exact case, or in CSV its position, such as _2",
                clip(text)
            );
            return Err(SelectError::new("AmbiguousFieldName", message));
        }
        Ok(first.map(|(index, _)| index))
    }

    pub(crate) fn names(&self, name: &str) -> bool {
        match self {
            Self::Name { text, is_exact: true } => text == name,
            Self::Name { text, .. } if text.is_ascii() => text.eq_ignore_ascii_case(name),
            Self::Name { text, .. } => text.to_lowercase() == name.to_lowercase(),
            Self::Index(_) | Self::Each => false,
        }
    }

    /// The index of the column that `_1`, `_2`, … name.
    pub(crate) fn column_index(&self) -> Option<usize> {
        let Self::Name { text, .. } = self else { return None };
        text.strip_prefix('_')?.parse::<usize>().ok()?.checked_sub(1)
    }
}
