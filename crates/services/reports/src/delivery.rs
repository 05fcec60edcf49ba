//! One turn of one report: sends its pending hours in order, and records how far it came.

use std::time::Duration;

use costs::PriceBook;
use kv::{Batch, KvError, commit_known, control, transact};
use runtime::off_the_runtime;
use tenancy::site::{RecordOwner, admit_change};

use crate::error::SinkError;
use crate::handle::Reports;
use crate::record::{DeliveryFailure, Report, SinkSecret};
use crate::rows::RowMaker;
use crate::sinks::OpenSink;

/// A turn begins no hour after this time, so a paused worker or a lost lease soon ends the deliveries.
const TURN: Duration = Duration::from_secs(10);
const CAUSE_MAX_CHARS: usize = 400;

impl Reports {
    /// Returns whether the turn ended without a failure.
    pub(crate) async fn take_turn(self, report: Report) -> bool {
        let Err(error) = Box::pin(self.deliver(&report)).await else { return true };
        // A database's message is foreign text, and goes to terminals.
        let cause = error.to_string().replace(char::is_control, " ");
        let cause = format!("{cause:.CAUSE_MAX_CHARS$}");
        tracing::warn!(report = report.name, "a report will retry its delivery: {cause}");
        let now = self.runtime.clock.now();
        let fail = |stored: &mut Report| {
            let since_ms = stored.failure.as_ref().map_or(now, |failure| failure.since_ms);
            stored.failure = Some(DeliveryFailure { since_ms, cause: cause.clone() });
        };
        if let Err(error) = self.update(&report, fail).await {
            tracing::warn!(report = report.name, "cannot record a report's failure: {error}");
        }
        false
    }

    async fn deliver(&self, report: &Report) -> Result<(), SinkError> {
        let mut closed = self.usage.closed().await?;
        let mut stored = self.update(report, |it| it.skip_pruned(&closed)).await?;
        let sink = OpenSink::open(self, report, &self.secret_of(report)?).await?;
        let maker = self.row_maker().await?;
        let deadline = self.runtime.clock.monotonic() + TURN;
        while let Some(pending) = stored.map(|it| it.pending(&closed)).filter(|it| !it.is_empty()) {
            let hour = pending.start;
            let usage = self.usage.hours(hour..hour.next(), None).await?;
            let loads = self.usage.machines(hour..hour.next()).await?;
            // An hour that was pruned during these reads is incomplete. The next turn reports it as a gap.
            closed = self.usage.closed().await?;
            if hour < closed.start {
                break;
            }
            let mut count = 0;
            for (dataset, rows) in off_the_runtime(|| maker.rows(hour, &usage, &loads)) {
                sink.send(dataset, hour, &rows).await?;
                count += rows.len() as u64;
            }
            stored = self.update(report, |it| it.advance(hour, count)).await?;
            if self.runtime.clock.monotonic() >= deadline {
                break;
            }
        }
        Ok(())
    }

    async fn row_maker(&self) -> Result<RowMaker, SinkError> {
        let names = self.usage.tenant_names().await?;
        let prices = PriceBook::load(&*self.kv).await?;
        Ok(RowMaker { cluster: self.cluster.as_str().into(), names, prices })
    }

    fn secret_of(&self, report: &Report) -> Result<SinkSecret, SinkError> {
        let Some(sealed) = &report.sealed_secret else { return Ok(SinkSecret::default()) };
        let plain = self.keychain.open(&Report::key(&report.name)?, sealed);
        plain.and_then(|plain| serde_json::from_slice(&plain).ok()).ok_or(SinkError::NoKeyring)
    }

    /// Changes the stored `report` and returns it; `None` if it was removed or replaced.
    async fn update(
        &self,
        report: &Report,
        change: impl Fn(&mut Report),
    ) -> Result<Option<Report>, KvError> {
        let key = Report::key(&report.name)?;
        transact(&self.runtime, || async {
            let found = control::read::<Report>(&*self.kv, &key).await?;
            let Some((stored, revision)) = found.filter(|(it, _)| it.id == report.id) else {
                return Ok(Some(None));
            };
            let (mut changed, mut batch) = (stored.clone(), Batch::default());
            change(&mut changed);
            if changed == stored {
                return Ok(Some(Some(stored)));
            }
            control::put(&mut batch, key.clone(), Some(revision), &changed)?;
            admit_change(&*self.kv, &mut batch, RecordOwner::Cluster).await?;
            Ok(commit_known(&*self.kv, (self.writer)(), batch).await?.map(|_| Some(changed)))
        })
        .await
    }
}
