//! A parsed query.

use std::cmp::Ordering;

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
    /// The position among `names` that this step names. An exact match comes first.
    pub(crate) fn position<'n>(
        &self,
        mut names: impl Iterator<Item = &'n str> + Clone,
    ) -> Option<usize> {
        let exact = |text: &String| names.clone().position(|name| name == text);
        let Self::Name { text, .. } = self else { return None };
        exact(text).or_else(|| names.position(|name| self.names(name)))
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
