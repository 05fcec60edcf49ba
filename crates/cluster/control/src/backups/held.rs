//! `/held-bytes`: one machine counts the bytes that holds keep, and all read the result. The record needs format 3.

use std::sync::Arc;
use std::time::Duration;

use kv::control::{self, FORMAT_VERSION, HELD_BYTES};
use kv::{Batch, Kv, KvError, commit_known};
use objects::{Engine, Failure, HeldCount};
use runtime::{Clock, Progress, Worker};
use serde::{Deserialize, Serialize};

use crate::handles::Control;

/// After a count the worker rests this many times as long as the count took, within the two limits.
const REST_FACTOR: u32 = 50;
const REST_MIN: Duration = Duration::from_secs(5);
const REST_MAX: Duration = Duration::from_secs(6 * 3600);

/// The worker that counts.
pub struct HeldBytesCounter {
    engine: Engine,
    kv: Arc<dyn Kv>,
    clock: Arc<dyn Clock>,
    /// With the time that its steps took.
    count: Option<(HeldCount, Duration)>,
}

#[derive(Serialize, Deserialize)]
struct HeldBytes {
    v: u32,
    bytes: u64,
}

/// The result of the last count; `None` before format 3.
pub(super) async fn read(kv: &dyn Kv) -> Result<Option<u64>, KvError> {
    match control::read::<HeldBytes>(kv, &HELD_BYTES.key(&[])?).await? {
        Some((held, _)) => Ok(Some(held.bytes)),
        None => Ok(tenancy::formats::is_format_3(kv).await?.then_some(0)),
    }
}

impl HeldBytesCounter {
    /// For this server.
    pub fn new(control: &Control) -> Self {
        let (engine, kv) = (control.engine.clone(), control.kv.clone());
        Self { engine, kv, clock: control.runtime.clock.clone(), count: None }
    }

    async fn advance(&mut self) -> Result<Progress, Failure> {
        let Some((mut count, took)) = self.count.take() else { return self.begin().await };
        let began = self.clock.monotonic();
        let has_more = count.step(&self.engine).await?;
        let took = took + self.clock.monotonic().saturating_sub(began);
        if has_more {
            self.count = Some((count, took));
            return Ok(Progress::More);
        }
        self.publish(count.bytes).await?;
        Ok(Progress::Idle((took * REST_FACTOR).clamp(REST_MIN, REST_MAX)))
    }

    async fn begin(&mut self) -> Result<Progress, Failure> {
        let holds = self.engine.backup_holds().await?;
        let Some((_, oldest)) = holds.first() else {
            self.publish(0).await?;
            return Ok(Progress::Idle(REST_MIN));
        };
        let count = HeldCount::new(oldest.revision..=self.kv.revision().await?);
        self.count = Some((count, Duration::ZERO));
        Ok(Progress::More)
    }

    async fn publish(&self, bytes: u64) -> Result<(), KvError> {
        if read(&*self.kv).await?.is_some_and(|known| known != bytes) {
            let mut batch = Batch::default();
            batch.put(
                HELD_BYTES.key(&[])?,
                control::encode(&HeldBytes { v: FORMAT_VERSION, bytes })?,
            );
            commit_known(&*self.kv, self.engine.next_batch_id(), batch).await?;
        }
        Ok(())
    }
}

#[async_trait::async_trait]
impl Worker for HeldBytesCounter {
    fn name(&self) -> &'static str {
        "held-bytes"
    }

    fn about(&self) -> &'static str {
        "Counts the deleted data that the holds of backups keep."
    }

    async fn step(&mut self) -> Result<Progress, String> {
        self.advance().await.map_err(|failure| failure.to_string())
    }
}
