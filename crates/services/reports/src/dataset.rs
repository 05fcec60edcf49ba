//! The shape of rows, which all sinks share.

use std::fmt;
use std::sync::Arc;

use costs::{Money, Quantity};
use usage::model::Hour;

/// The digits of a decimal column: the most that Parquet's readers take.
pub(crate) const PRECISION: u32 = 38;

/// A kind of rows. Its first column is `key`.
pub(crate) struct Dataset {
    pub(crate) name: &'static str,
    pub(crate) column_groups: &'static [Columns],
}

pub(crate) type Columns = &'static [(&'static str, ColumnKind)];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ColumnKind {
    Text,
    Time,
    Count,
    Decimal,
}

/// One cell for each column.
pub(crate) type Row = Vec<Cell>;

#[derive(Clone, Debug)]
pub(crate) enum Cell {
    Null,
    /// The rows of one resource share their texts.
    Text(Arc<str>),
    Time(Hour),
    Count(i64),
    /// Times 10 to the power of [`Money::DECIMALS`].
    Decimal(u128),
}

impl Dataset {
    pub(crate) fn columns(&self) -> Vec<(&'static str, ColumnKind)> {
        self.column_groups.concat()
    }

    pub(crate) fn names(&self) -> Vec<&'static str> {
        self.columns().into_iter().map(|(name, _)| name).collect()
    }

    pub(crate) fn table(&self) -> String {
        format!("undercroft_{}", self.name)
    }

    pub(crate) fn create_table(&self) -> String {
        let line = |(name, kind)| match kind {
            ColumnKind::Text => format!("  {name} text,\n"),
            ColumnKind::Time => format!("  {name} timestamptz,\n"),
            ColumnKind::Count => format!("  {name} bigint,\n"),
            ColumnKind::Decimal => format!("  {name} numeric({PRECISION}, {}),\n", Money::DECIMALS),
        };
        let lines: String = self.columns().into_iter().map(line).collect();
        format!("CREATE TABLE IF NOT EXISTS {} (\n{lines}  PRIMARY KEY (key)\n);\n", self.table())
    }
}

impl Cell {
    pub(crate) fn text(text: impl ToString) -> Self {
        Self::Text(text.to_string().into())
    }

    pub(crate) fn optional(text: Option<impl ToString>) -> Self {
        text.map_or(Self::Null, Self::text)
    }

    pub(crate) fn count(count: impl TryInto<i64>) -> Self {
        Self::Count(count.try_into().unwrap_or(i64::MAX))
    }
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => Ok(()),
            Self::Text(text) => text.fmt(f),
            Self::Time(hour) => hour.fmt(f),
            Self::Count(count) => count.fmt(f),
            Self::Decimal(units) => Quantity(*units).fmt(f),
        }
    }
}
