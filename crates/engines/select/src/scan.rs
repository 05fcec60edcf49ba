//! Takes the records of a file: filters them, and writes or aggregates them.

use std::cmp::Ordering;

use crate::error::SelectResult;
use crate::eval::{Record, Scope, TreeRecord};
use crate::functions::Arithmetic;
use crate::output::RecordWriter;
use crate::query::{Aggregate, Query};
use crate::value::{Node, Value};
use crate::{OutputFormat, SelectSink};

/// The result goes to the sink in pieces of about this size.
const PIECE_BYTES: usize = 128 << 10;

pub(crate) struct Scan<'a> {
    pub(crate) query: &'a Query,
    writer: RecordWriter<'a>,
    sink: &'a mut dyn SelectSink,
    /// For each aggregate, the number of its values and their sum or extreme.
    totals: Vec<(i64, Node)>,
    matched: u64,
}

impl<'a> Scan<'a> {
    pub(crate) fn new(
        query: &'a Query,
        format: &'a OutputFormat,
        sink: &'a mut dyn SelectSink,
    ) -> Self {
        let totals = vec![(0, Node::Null); query.aggregates.len()];
        Self { query, writer: RecordWriter::new(format), sink, totals, matched: 0 }
    }

    /// Whether further records can change the result. As on AWS, `LIMIT` also bounds the records that aggregates see.
    pub(crate) fn wants_more(&self) -> bool {
        self.query.limit.is_none_or(|limit| self.matched < limit) && self.sink.is_open()
    }

    /// Takes the record of this row.
    pub(crate) fn take(&mut self, record: &dyn Record, row: u64) -> SelectResult<()> {
        self.evaluate(Scope { record, totals: &[] }).map_err(|error| error.in_row(row))
    }

    pub(crate) fn take_tree(&mut self, root: &Node, row: u64) -> SelectResult<()> {
        self.take(&TreeRecord { root, paths: &self.query.paths }, row)
    }

    /// Writes the record of the aggregates.
    pub(crate) fn finish(&mut self) -> SelectResult<()> {
        if self.totals.is_empty() {
            return Ok(());
        }
        let mut totals = Vec::new();
        for ((aggregate, _), (count, total)) in self.query.aggregates.iter().zip(&self.totals) {
            totals.push(match (aggregate, total.value().to_float()) {
                (Aggregate::Count, _) => Node::Int(*count),
                (Aggregate::Avg, Ok(Some(sum))) => Node::Float(sum / *count as f64),
                _ => total.clone(),
            });
        }
        self.write(Scope { record: &TreeRecord { root: &Node::Null, paths: &[] }, totals: &totals })
    }

    pub(crate) fn flush(&mut self) {
        if !self.writer.bytes.is_empty() {
            self.sink.write(std::mem::take(&mut self.writer.bytes));
        }
    }

    fn evaluate(&mut self, scope: Scope<'_>) -> SelectResult<()> {
        let query = self.query;
        if let Some(filter) = &query.filter
            && scope.truth(filter)? != Some(true)
        {
            return Ok(());
        }
        self.matched += 1;
        if self.totals.is_empty() {
            return self.write(scope);
        }
        for ((aggregate, argument), total) in query.aggregates.iter().zip(&mut self.totals) {
            accumulate(*aggregate, scope.value(argument)?, total)?;
        }
        Ok(())
    }

    fn write(&mut self, scope: Scope<'_>) -> SelectResult<()> {
        let (writer, columns) = (&mut self.writer, &self.query.columns);
        writer.begin();
        if columns.is_empty() {
            scope.record.each(&mut |name, value| writer.column(name, value));
        }
        let written = columns
            .iter()
            .try_for_each(|(name, expr)| scope.value(expr).map(|it| writer.column(name, &it)));
        written.and_then(|()| writer.end()).inspect_err(|_| writer.drop_open_record())?;
        if writer.bytes.len() >= PIECE_BYTES {
            self.flush();
        }
        Ok(())
    }
}

fn accumulate(
    aggregate: Aggregate,
    value: Value<'_>,
    (count, total): &mut (i64, Node),
) -> SelectResult<()> {
    let value = match (aggregate, &value) {
        (_, Value::Field("")) => Value::Null,
        (Aggregate::Count, _) => value,
        (Aggregate::Sum | Aggregate::Avg, _) | (_, Value::Field(_)) => value.to_number()?,
        _ => value,
    };
    if value.is_absent() {
        return Ok(());
    }
    *count += 1;
    match aggregate {
        Aggregate::Count => {}
        _ if *count == 1 => *total = value.to_node(),
        Aggregate::Sum => *total = Arithmetic::Add.apply(&total.value(), &value)?.to_node(),
        Aggregate::Avg => {
            let sum = total.value().to_float()?.zip(value.to_float()?);
            *total = sum.map_or(Node::Null, |(sum, more)| Node::Float(sum + more));
        }
        Aggregate::Min | Aggregate::Max => {
            let better =
                if aggregate == Aggregate::Min { Ordering::Less } else { Ordering::Greater };
            if value.compare(&total.value())? == Some(better) {
                *total = value.to_node();
            }
        }
    }
    Ok(())
}
