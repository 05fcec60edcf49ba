//! Counts the memory that a query's text and file make it allocate, and gets it from the server first.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::error::{SelectError, SelectResult};

/// A query gets memory in multiples of this. The first comes with its thread, so a small query never competes.
const STEP_BYTES: u64 = 1 << 20;

/// One query's access to the memory that all queries share. The query keeps each grant until it ends.
pub trait SelectMemory: Send + Sync {
    /// The most that the query can get in total, if no other runs.
    fn max_bytes(&self) -> u64;

    /// Grants `bytes` more, or returns `false` because other queries hold them.
    fn grant(&self, bytes: u64) -> bool;
}

/// This many bytes, which no other query shares.
pub struct FixedMemory(pub u64);

impl SelectMemory for FixedMemory {
    fn max_bytes(&self) -> u64 {
        self.0
    }

    fn grant(&self, _: u64) -> bool {
        true
    }
}

/// The account of one query. Only its thread uses it, but the Parquet library demands `Send` of its readers.
#[derive(Clone)]
pub(crate) struct QueryMemory(Arc<Balance>);

struct Balance {
    server: Arc<dyn SelectMemory>,
    granted_bytes: AtomicU64,
    reserved_bytes: AtomicU64,
}

/// A part of a query's memory. After its drop, other parts reuse the bytes.
pub(crate) struct Reservation {
    memory: QueryMemory,
    bytes: u64,
}

impl QueryMemory {
    pub(crate) fn new(server: Arc<dyn SelectMemory>) -> Self {
        let granted_bytes = AtomicU64::new(STEP_BYTES);
        Self(Arc::new(Balance { server, granted_bytes, reserved_bytes: AtomicU64::new(0) }))
    }

    pub(crate) fn empty(&self) -> Reservation {
        Reservation { memory: self.clone(), bytes: 0 }
    }

    pub(crate) fn reserve(&self, bytes: u64) -> SelectResult<Reservation> {
        let mut reservation = self.empty();
        reservation.add(bytes)?;
        Ok(reservation)
    }
}

impl Balance {
    fn cover(&self, needed_bytes: u64) -> SelectResult<()> {
        let granted_bytes = self.granted_bytes.load(Ordering::Relaxed);
        if needed_bytes <= granted_bytes {
            return Ok(());
        }
        let max_bytes = self.server.max_bytes();
        if needed_bytes > max_bytes {
            let message = format!(
                "the query needs more than the {} MiB of memory that this server allows; select fewer columns, write \
                 the file with smaller pages or records, or raise the server's --memory",
                max_bytes >> 20
            );
            return Err(SelectError::new("InvalidRequest", message));
        }
        let total_bytes = needed_bytes.next_multiple_of(STEP_BYTES);
        if !self.server.grant(total_bytes - granted_bytes) {
            let message = "other queries hold the memory that this one needs; run it again";
            return Err(SelectError::new("SlowDown", message));
        }
        self.granted_bytes.store(total_bytes, Ordering::Relaxed);
        Ok(())
    }
}

impl Reservation {
    pub(crate) fn add(&mut self, bytes: u64) -> SelectResult<()> {
        let balance = &self.memory.0;
        balance.cover(balance.reserved_bytes.load(Ordering::Relaxed).saturating_add(bytes))?;
        balance.reserved_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.bytes += bytes;
        Ok(())
    }

    /// Never shrinks.
    pub(crate) fn grow_to(&mut self, bytes: u64) -> SelectResult<()> {
        if bytes > self.bytes { self.add(bytes - self.bytes) } else { Ok(()) }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.memory.0.reserved_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::{CsvDialect, CsvHeader, InputFormat, OutputFormat, SelectRequest};

    /// Other queries hold all but these bytes.
    struct Crowded(AtomicU64);

    impl SelectMemory for Crowded {
        fn max_bytes(&self) -> u64 {
            u64::MAX
        }

        fn grant(&self, bytes: u64) -> bool {
            self.0.fetch_sub(bytes, Ordering::Relaxed) >= bytes
        }
    }

    /// The code of the query's error, or "done".
    pub(crate) fn outcome(
        input: &InputFormat,
        file: &[u8],
        sql: &str,
        free_mib: u64,
    ) -> &'static str {
        let request = SelectRequest {
            expression: sql.to_owned(),
            input: input.clone(),
            output: OutputFormat::Json("\n".to_owned()),
            range: None,
            now_ms: 0,
        };
        let memory = Arc::new(Crowded(AtomicU64::new(free_mib << 20)));
        let ended = crate::run(&request, Arc::new(file.to_vec()), memory, &mut Vec::<u8>::new());
        ended.map_or_else(|error| error.code, |_| "done")
    }

    #[test]
    fn a_need_beyond_the_limit_is_no_reason_to_retry() {
        let memory = QueryMemory::new(Arc::new(FixedMemory(8 << 20)));
        let held = memory.reserve(5 << 20).unwrap();
        let error = memory.reserve(4 << 20).map(drop).unwrap_err();
        assert_eq!(error.code, "InvalidRequest");
        assert!(error.message.contains("8 MiB"), "{error}");
        drop(held);
        assert!(memory.reserve(8 << 20).is_ok());
    }

    #[test]
    fn only_large_texts_and_records_compete_for_memory() {
        let csv = InputFormat::Csv(CsvDialect::default(), CsvHeader::None);
        let count = "select count(*) from S3Object";
        let list = format!("{{\"a\":[{}0]}}", "0,".repeat(50_000));
        let long_sql = format!("{count} where _1 in ({}0)", "0,".repeat(10_000));
        let maxima = format!("select {}count(*) from S3Object", "max(a) = 'b',".repeat(30));
        let long_text = format!("{{\"a\":\"{}\"}}", "x".repeat(100_000));
        for (input, file, sql) in [
            (&InputFormat::JsonLines, list.as_str(), count),
            (&InputFormat::JsonDocument, list.as_str(), count),
            (&InputFormat::JsonLines, long_text.as_str(), maxima.as_str()),
            (&csv, "0,".repeat(50_000).as_str(), count),
            (&csv, "0", long_sql.as_str()),
        ] {
            assert_eq!(outcome(input, file.as_bytes(), sql, 0), "SlowDown", "{input:?}");
            assert_eq!(outcome(input, file.as_bytes(), sql, 16), "done", "{input:?}");
            assert_eq!(outcome(input, "{}\n".repeat(10_000).as_bytes(), count, 0), "done");
        }
    }
}
