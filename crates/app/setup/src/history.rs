//! `/setup-history`: the files that the cluster has met, so that a start applies each once and none after a later one.
//!
//! Files have no dates. The order in which the cluster has first met them stands in for their age.

use std::num::NonZeroU32;

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::pbkdf2::{self, PBKDF2_HMAC_SHA256};
use kv::control::{self as records, FORMAT_VERSION, SETUP_HISTORY};
use kv::{Batch, KvError};
use serde::{Deserialize, Serialize};
use setup_file::SetupFile;
use tenancy::site::{RecordOwner, admit_change};

use crate::declarations::AppliedSettings;
use crate::failure::{StepFailure, StepResult};
use crate::handles::SetupHandles;

/// With these, the record stays within the size of a value.
const FILES_MAX: usize = 1000;
const TENANTS_MAX: usize = 2500;
const KEPT_SHOWN: usize = 5;
const KEPT_LINE_MAX_CHARS: usize = 400;
/// The digest covers the file's secrets, so it is slow to guess, like the hash of a password.
const ROUNDS: NonZeroU32 = NonZeroU32::new(100_000).expect("not zero");

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct SetupHistory {
    v: u32,
    /// The oldest first.
    files: Vec<KnownFile>,
    /// The labels of the tenants that existed while a file with them was applied, the oldest first.
    #[serde(default)]
    tenants: Vec<String>,
    /// Format 4: the cluster whose id salts the digests, if the record has come from the other site of a pair.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    salt: Option<String>,
    #[serde(flatten)]
    pub(crate) settings: AppliedSettings,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    kept: Option<KeptDifferences>,
}

/// The differences that the last start has left to its file, for the health of each machine that has this file.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct KeptDifferences {
    digest: String,
    pub(crate) count: usize,
    /// The first of them.
    pub(crate) shown: Vec<String>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct KnownFile {
    digest: String,
    stage: FileStage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum FileStage {
    /// A start has read it. It may have been refused.
    Seen,
    /// It was valid, and may have changed something.
    Begun,
    Complete,
}

/// The duty of a start towards its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StartDuty {
    Apply,
    /// It was applied, and no other file after it.
    Done,
    /// It was applied, and another file after it.
    Outdated,
    /// It was never applied whole, and a later file has begun.
    Overtaken,
}

/// It depends on the content alone: not on the syntax, the comments or the places of secrets.
pub(crate) async fn digest_of(control: &SetupHandles, file: &SetupFile) -> StepResult<String> {
    let history = SetupHistory::read(control).await?;
    let content = digest(&SHA256, &serde_json::to_vec(file).map_err(StepFailure::internal)?);
    let salt = history.salt.as_ref().unwrap_or(&control.cluster_id).as_bytes();
    let mut hash = [0; 16];
    runtime::off_the_runtime(|| {
        pbkdf2::derive(PBKDF2_HMAC_SHA256, ROUNDS, salt, content.as_ref(), &mut hash)
    });
    Ok(types::hex::encode(&hash))
}

impl SetupHistory {
    pub(crate) async fn read(control: &SetupHandles) -> StepResult<Self> {
        let key = SETUP_HISTORY.key(&[]).map_err(KvError::from)?;
        Ok(records::read(&*control.kv, &key).await?.map(|(history, _)| history).unwrap_or_default())
    }

    /// Commits only if `change` changes something. Returns the new state.
    pub(crate) async fn change(
        control: &SetupHandles,
        change: &(dyn Fn(&mut Self) + Sync),
    ) -> StepResult<Self> {
        let key = &SETUP_HISTORY.key(&[]).map_err(KvError::from)?;
        kv::transact(&control.runtime, || async {
            let (stored, read) = records::read::<Self>(&*control.kv, key).await?.unzip();
            let mut history = Self { v: FORMAT_VERSION, ..stored.clone().unwrap_or_default() };
            change(&mut history);
            if stored.as_ref() == Some(&history) {
                return Ok(Some(history));
            }
            let mut batch = Batch::default();
            records::put(&mut batch, key.clone(), read, &history)?;
            // A full store must not stop a file that revokes a key, and the record is bounded.
            batch.frees_room();
            admit_change(&*control.kv, &mut batch, RecordOwner::Cluster).await?;
            Ok(kv::commit_known(&*control.kv, (control.writer)(), batch).await?.map(|_| history))
        })
        .await
    }

    /// Notes that a file has come so far. A known file keeps its place.
    pub(crate) fn reach(&mut self, digest: &str, stage: FileStage) {
        match self.files.iter_mut().find(|file| file.digest == digest) {
            Some(file) => file.stage = file.stage.max(stage),
            None => self.files.push(KnownFile { digest: digest.to_owned(), stage }),
        }
        let excess = self.files.len().saturating_sub(FILES_MAX);
        self.files.drain(..excess);
    }

    /// Notes that a file's tenant exists. Its removal takes its marks along, so only this remembers it.
    pub(crate) fn add_tenant(&mut self, label: &str) {
        if !self.has_tenant(label) {
            self.tenants.push(label.to_owned());
        }
        let excess = self.tenants.len().saturating_sub(TENANTS_MAX);
        self.tenants.drain(..excess);
    }

    /// Notes the differences that a start has left. Keys come first, because one may still have a leaked secret.
    pub(crate) fn set_kept(&mut self, digest: &str, kept: &[String]) {
        let mut lines = Vec::from_iter(kept);
        lines.sort_by_key(|line| !line.starts_with("key "));
        let shown =
            lines.iter().take(KEPT_SHOWN).map(|it| it.chars().take(KEPT_LINE_MAX_CHARS).collect());
        self.kept = (!kept.is_empty()).then(|| KeptDifferences {
            digest: digest.to_owned(),
            count: kept.len(),
            shown: shown.collect(),
        });
    }

    /// Notes that an operator has applied a file, which leaves no difference to it.
    pub(crate) fn clear_kept(&mut self, digest: &str) {
        self.kept.take_if(|kept| kept.digest == digest);
    }

    pub(crate) fn kept(&self, digest: &str) -> Option<&KeptDifferences> {
        self.kept.as_ref().filter(|kept| kept.digest == digest)
    }

    pub(crate) fn has_tenant(&self, label: &str) -> bool {
        self.tenants.iter().any(|known| known == label)
    }

    /// Makes a file the latest one, as an operator does by applying it.
    pub(crate) fn renew(&mut self, digest: &str) {
        self.files.sort_by_key(|file| file.digest == digest);
    }

    pub(crate) fn duty(&self, digest: &str) -> StartDuty {
        let mut files = self.files.iter().skip_while(|file| file.digest != digest);
        let is_complete = files.next().is_some_and(|own| own.stage == FileStage::Complete);
        let has_later = files.any(|later| later.stage >= FileStage::Begun);
        match (is_complete, has_later) {
            (false, false) => StartDuty::Apply,
            (true, false) => StartDuty::Done,
            (true, true) => StartDuty::Outdated,
            (false, true) => StartDuty::Overtaken,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::FileStage::{Begun, Complete, Seen};
    use super::StartDuty::{Apply, Done, Outdated, Overtaken};
    use super::*;

    #[test]
    fn a_start_applies_no_file_after_a_later_one() {
        for (events, duty) in [
            (&[][..], Apply),
            (&[("other", Complete)], Apply),
            (&[("own", Begun)], Apply),
            (&[("own", Begun), ("refused", Seen)], Apply),
            (&[("own", Complete), ("own", Seen)], Done),
            (&[("own", Complete), ("other", Begun), ("own", Seen)], Outdated),
            (&[("own", Begun), ("other", Begun)], Overtaken),
            (&[("own", Seen), ("other", Complete), ("own", Begun)], Overtaken),
        ] {
            let mut history = SetupHistory::default();
            events.iter().for_each(|(digest, stage)| history.reach(digest, *stage));
            assert_eq!(history.duty("own"), duty, "{events:?}");
            history.renew("own");
            assert!(matches!(history.duty("own"), Apply | Done), "{events:?}");
        }
    }
}
