//! The end of a pass: removes the versions that only the target has, if the planner clears them.

use std::fmt::Display;
use std::io::{BufReader, Seek as _, Write as _};

use futures::future::join_all;
use s3_client::Observed;
use serde::{Deserialize, Serialize};
use tempfile::SpooledTempFile;

use crate::fault::{FaultKind, MirrorFault, MirrorResult};
use crate::key::KeyPair;
use crate::pass::MirrorPass;
use crate::plan::survey::{BucketSurvey, PassSurvey, SurveyVerdict};
use crate::report::Severity;
use crate::run::MirrorJob;
use crate::stores::KeyAddress;

pub(crate) const EXTRA: &str = "only the target has it";
/// About 100,000 keys. A longer list moves to a temporary file.
const IN_MEMORY_MAX_BYTES: usize = 16 << 20;

/// The keys with versions that wait for their removal.
pub(crate) struct ExtraList(SpooledTempFile);

#[derive(Deserialize, Serialize)]
struct ExtraKey {
    /// The bucket and the key.
    from: [String; 2],
    to: [String; 2],
    /// Oldest first, so that an interruption makes no old version current.
    ids: Vec<Option<String>>,
}

fn list_fault(error: impl Display) -> MirrorFault {
    let message = format!("the list of removals needs a temporary file: {error}; set TMPDIR");
    MirrorFault::new(FaultKind::Refused, message)
}

impl Default for ExtraList {
    fn default() -> Self {
        Self(SpooledTempFile::new(IN_MEMORY_MAX_BYTES))
    }
}

impl ExtraList {
    pub(crate) fn push(
        &mut self,
        pair: &KeyPair<'_>,
        ids: Vec<Option<String>>,
    ) -> MirrorResult<()> {
        let parts = |at: &KeyAddress| [at.bucket.to_string(), at.key.clone()];
        let extra = ExtraKey { from: parts(&pair.from), to: parts(&pair.to), ids };
        self.0.write_all(&serde_json::to_vec(&extra).map_err(list_fault)?).map_err(list_fault)
    }

    fn into_keys(mut self) -> MirrorResult<impl Iterator<Item = MirrorResult<ExtraKey>>> {
        self.0.rewind().map_err(list_fault)?;
        let keys = serde_json::Deserializer::from_reader(BufReader::new(self.0));
        Ok(keys.into_iter::<ExtraKey>().map(|key| key.map_err(list_fault)))
    }
}

pub(crate) struct Sweep<'a> {
    pub(crate) job: &'a MirrorJob,
    pub(crate) pass: &'a MirrorPass,
}

impl Sweep<'_> {
    /// Renews the run's mandate from the counts of all `buckets`, and then removes or names each waiting version.
    pub(crate) async fn run(&self, buckets: Vec<BucketSurvey>) -> MirrorResult<()> {
        self.renew_mandate(buckets).await;
        let list = std::mem::take(&mut *self.pass.extras.lock());
        let mut keys = list.into_keys()?;
        loop {
            let batch = keys.by_ref().take(self.job.options.parallel);
            let batch = batch.collect::<MirrorResult<Vec<_>>>()?;
            if batch.is_empty() {
                return Ok(());
            }
            if self.pass.is_silent() {
                self.pass.doubt(self.job, "a side has stopped answering");
            }
            let answers = join_all(batch.iter().map(|extra| self.ask_source(extra))).await;
            // A source that has just lost drives denies objects too, so its health must follow its answers.
            if self.job.mandate().allows_losses() {
                self.pass.check_health(self.job).await;
            }
            let answered = batch.iter().zip(&answers);
            join_all(answered.map(|(extra, answer)| self.remove(extra, answer))).await;
        }
    }

    async fn renew_mandate(&self, buckets: Vec<BucketSurvey>) {
        let job = self.job;
        let has_extras = buckets.iter().any(|it| it.extras > 0);
        let survey = PassSurvey {
            buckets,
            doubt: self.pass.first_doubt(),
            had_outage: job.outages.has_any(),
            allows_empty_source: job.options.allows_empty_source,
            removals_left: job.budget.lock().left,
        };
        let seeks_losses = job.mandate().seeks_losses();
        match survey.judge() {
            SurveyVerdict::Withheld(reason) if seeks_losses => job.withhold_losses(&reason),
            SurveyVerdict::Withheld(reason) => {
                if has_extras && survey.doubt.is_none() {
                    self.pass.note(Severity::Note, &reason, "");
                }
            }
            SurveyVerdict::Cleared(clearance) => job.grant_losses(clearance),
            SurveyVerdict::LargeShare(question, clearance) => {
                if seeks_losses && job.options.asks && !job.terminal.agrees(job, &question).await {
                    job.withhold_losses("the removal of a large share was not confirmed");
                } else {
                    job.grant_losses(clearance);
                }
            }
        }
    }

    fn pair(&self, extra: &ExtraKey) -> KeyPair<'_> {
        let address = |[bucket, key]: &[String; 2]| KeyAddress {
            bucket: bucket.as_str().into(),
            key: key.clone(),
        };
        KeyPair {
            job: self.job,
            pass: self.pass,
            from: address(&extra.from),
            to: address(&extra.to),
            // Only a copy depends on it.
            is_versioned: false,
        }
    }

    /// The comparison has asked once already, but that may be hours ago.
    async fn ask_source(&self, extra: &ExtraKey) -> Observed<()> {
        if !self.job.mandate().allows_losses() {
            return Observed::Unknown("removals are suspended".to_owned());
        }
        let answer = Box::pin(self.pair(extra).source_holds_any(&extra.ids)).await;
        if let Observed::Unknown(cause) = &answer {
            self.pass.doubt(self.job, cause);
        }
        answer
    }

    async fn remove(&self, extra: &ExtraKey, at_source: &Observed<()>) {
        let KeyPair { job, pass, from, to, .. } = self.pair(extra);
        for id in &extra.ids {
            let id = id.as_deref();
            let name = from.name(id);
            let permit = match job.mandate().judge_removal(at_source) {
                Ok(permit) => permit,
                Err(refusal) => {
                    pass.note_refusal(&refusal, EXTRA, &name);
                    continue;
                }
            };
            if let Err(fault) = job.writer.remove_version(&to, id, &permit).await {
                // The newer versions stay, or else this one would become current.
                return pass.note_fault(&fault, &name);
            }
            job.budget.lock().spend();
            pass.note_answer();
            pass.note(Severity::Changed, "it was removed in the last pass", &name);
            job.progress.add_removed(&to.name(id));
        }
    }
}
