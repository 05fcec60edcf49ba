//! Decides from the statistics of a Parquet row group whether a filter can hold for any of its rows.

use std::cmp::Ordering;

use parquet::basic::{ConvertedType, SortOrder};
use parquet::file::metadata::{ColumnChunkMetaData, RowGroupMetaData};
use parquet::file::statistics::Statistics;

use super::leaf::LeafType;
use crate::query::{Comparison, Expr};
use crate::value::{Node, Value};

pub(super) struct GroupFilter<'a> {
    pub(super) group: &'a RowGroupMetaData,
    /// The leaf column of each path of the query, if the path is a plain column.
    pub(super) leaves: &'a [Option<usize>],
}

impl GroupFilter<'_> {
    /// `false` is certain.
    pub(super) fn may_hold(&self, filter: &Expr) -> bool {
        match filter {
            Expr::And(sides) => sides.iter().all(|side| self.may_hold(side)),
            Expr::Or(sides) => sides.iter().any(|side| self.may_hold(side)),
            Expr::Compare(comparison, sides) => {
                self.may_compare(&sides[0], *comparison, &sides[1])
                    && self.may_compare(&sides[1], comparison.mirrored(), &sides[0])
            }
            Expr::Between(parts) => {
                self.may_compare(&parts[0], Comparison::AT_LEAST, &parts[1])
                    && self.may_compare(&parts[0], Comparison::AT_MOST, &parts[2])
            }
            Expr::In(value, all) => {
                all.iter().any(|it| self.may_compare(value, Comparison::EQUAL, it))
            }
            _ => true,
        }
    }

    fn may_compare(&self, column: &Expr, comparison: Comparison, literal: &Expr) -> bool {
        let (Expr::Path(path), Some(literal)) = (column, constant(literal)) else { return true };
        let chunk = self.leaves[*path].and_then(|leaf| self.group.columns().get(leaf));
        let Some(bounds) = chunk.and_then(bounds) else { return true };
        // Texts that are compared as numbers or dates have another order than their bounds.
        if matches!(bounds[0], Node::Text(_)) && literal.as_str().is_none() {
            return true;
        }
        let [Ok(Some(lowest)), Ok(Some(highest))] =
            bounds.map(|bound| bound.value().compare(&literal))
        else {
            return true;
        };
        let orders = [Ordering::Less, Ordering::Equal, Ordering::Greater];
        // Bounds in the wrong order prove nothing.
        lowest > highest
            || orders
                .into_iter()
                .any(|order| (lowest..=highest).contains(&order) && comparison.holds(order))
    }
}

/// The value of a literal, or of a function of one such as `TO_TIMESTAMP('…')`.
fn constant(expr: &Expr) -> Option<Value<'_>> {
    match expr {
        Expr::Literal(node) => Some(node.value()),
        Expr::Call(function, arguments) if arguments.len() == 1 => {
            function.apply(constant(&arguments[0])?, None, None).ok()
        }
        _ => None,
    }
}

/// Values between which all of the chunk lie. Floats have none: their statistics omit NaN.
fn bounds(chunk: &ColumnChunkMetaData) -> Option<[Node; 2]> {
    let (column, statistics) = (chunk.column_descr_ptr(), chunk.statistics()?);
    let is_signed = column.sort_order() == SortOrder::SIGNED;
    let leaf = LeafType::of(&column).ok()?;
    Some(match statistics {
        Statistics::Int32(it) if is_signed => {
            [leaf.int32(*it.min_opt()?).ok()?, leaf.int32(*it.max_opt()?).ok()?]
        }
        Statistics::Int64(it) if is_signed => {
            [leaf.int64(*it.min_opt()?).ok()?, leaf.int64(*it.max_opt()?).ok()?]
        }
        Statistics::ByteArray(it)
            if column.converted_type() == ConvertedType::UTF8
                && !statistics.is_min_max_deprecated() =>
        {
            [
                Node::Text(it.min_opt()?.as_utf8().ok()?.to_owned()),
                Node::Text(it.max_opt()?.as_utf8().ok()?.to_owned()),
            ]
        }
        _ => return None,
    })
}
