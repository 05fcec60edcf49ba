//! Takes the records of a file: filters them, and writes or aggregates them.

use crate::aggregate::Total;
use crate::error::{SelectError, SelectResult};
use crate::eval::{MissingRecord, Record, Scope, TreeRecord};
use crate::memory::{QueryMemory, Reservation};
use crate::output::RecordWriter;
use crate::query::Query;
use crate::value::Node;
use crate::{OutputFormat, SelectSink};

/// The result goes to the sink in pieces of about this size.
const PIECE_BYTES: usize = 128 << 10;
/// Of the texts that all `MIN` and `MAX` of a query hold.
const TOTALS_MAX_BYTES: usize = 32 << 20;

pub(crate) struct Scan<'a> {
    pub(crate) query: &'a Query,
    pub(crate) memory: QueryMemory,
    writer: RecordWriter<'a>,
    sink: &'a mut dyn SelectSink,
    totals: Vec<Total>,
    totals_memory: Reservation,
    matched: u64,
}

impl<'a> Scan<'a> {
    pub(crate) fn new(
        query: &'a Query,
        format: &'a OutputFormat,
        memory: QueryMemory,
        sink: &'a mut dyn SelectSink,
    ) -> Self {
        let totals = query.aggregates.iter().map(|(aggregate, _)| Total::new(*aggregate)).collect();
        let totals_memory = memory.empty();
        Self {
            query,
            memory,
            writer: RecordWriter::new(format),
            sink,
            totals,
            totals_memory,
            matched: 0,
        }
    }

    /// Whether further records can change the result. As on AWS, `LIMIT` also bounds the records that aggregates see.
    pub(crate) fn wants_more(&self) -> bool {
        self.query.limit.is_none_or(|limit| self.matched < limit) && self.sink.is_open()
    }

    /// Whether the client has gone.
    pub(crate) fn is_abandoned(&self) -> bool {
        !self.sink.is_open()
    }

    /// Takes the record of this row.
    pub(crate) fn take(&mut self, record: &dyn Record, row: u64) -> SelectResult<()> {
        self.evaluate(Scope { record, totals: &[] }).map_err(|error| error.in_row(row))
    }

    pub(crate) fn take_tree(&mut self, root: &Node, row: u64) -> SelectResult<()> {
        self.take(&TreeRecord { root, paths: &self.query.paths }, row)
    }

    /// As on AWS, a path after `FROM` that finds nothing gives an empty record, which aggregates skip.
    pub(crate) fn take_missing(&mut self, row: u64) -> SelectResult<()> {
        if self.totals.is_empty() { self.take(&MissingRecord, row) } else { Ok(()) }
    }

    /// Writes the record of the aggregates.
    pub(crate) fn finish(&mut self) -> SelectResult<()> {
        if self.totals.is_empty() {
            return Ok(());
        }
        let totals = self.totals.iter().map(Total::result).collect::<SelectResult<Vec<_>>>()?;
        self.write(Scope { record: &MissingRecord, totals: &totals })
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
        let mut held_bytes = 0;
        for ((_, argument), total) in query.aggregates.iter().zip(&mut self.totals) {
            total.take(scope.value(argument)?)?;
            held_bytes += total.held_bytes();
            if held_bytes > TOTALS_MAX_BYTES {
                return Err(SelectError::too_long("the record of the aggregates"));
            }
            self.totals_memory.grow_to(held_bytes as u64)?;
        }
        Ok(())
    }

    fn write(&mut self, scope: Scope<'_>) -> SelectResult<()> {
        let (writer, columns) = (&mut self.writer, &self.query.columns);
        writer.begin();
        if columns.is_empty() {
            scope.record.each(&mut |name, value| writer.column(name, value));
        }
        for (name, expr) in columns {
            writer.column(name, &scope.value(expr)?);
        }
        writer.end()?;
        if writer.bytes.len() >= PIECE_BYTES {
            self.flush();
        }
        Ok(())
    }
}
