//! The duties of each kind of data in a pair of sites: tenants, buckets and tables.

use std::fmt::{self, Display};
use std::time::Duration;

use bytes::Bytes;
use copy_verdict::CopyVerdict;
use kv::{Contended, KvError};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tenancy::site::SiteRecord;
use types::{AccountId, ErrorKind, UnixMillis};

use crate::link::{LinkError, SiteLink};

/// The writers that may commit in a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartMode {
    /// The site is not paired. The part records nothing and refuses nothing.
    Alone,
    /// The part takes writes, and records them for the standby.
    Leading,
    /// No client's write, expiry, job or call of the other site can commit. What was recorded stays, and can be sent.
    Frozen,
    /// Like `Frozen`, but [`SitePart::receive`] commits.
    Following,
}

/// One kind of data that a standby follows.
///
/// A call can be delayed, repeated or overtaken, and a former leader's call can arrive after its successor's. So a receiver
/// orders what it applies by the primary's revisions or positions, and guards that order in its batch.
///
/// The caller may drop any of these futures at any point.
#[async_trait::async_trait]
pub trait SitePart: Send + Sync + 'static {
    /// The name in calls and reports. It never changes.
    fn name(&self) -> &'static str;

    /// Puts everything into `mode`, which holds on every machine when this returns. It can be repeated, and resumes after a kill.
    ///
    /// Each batch must guard [`SiteRecord`]'s key at the revision at which the part has read a record equal to `site`. If the stored
    /// record differs, the part returns an error: a former leader must not undo the marks of a later role.
    async fn set_mode(&self, mode: PartMode, site: &SiteRecord) -> Result<(), PartError>;

    /// One bounded step of sending, of about a second. The primary's leader calls it in a loop of its own for each part.
    async fn send(&self, link: &SiteLink, site: &SiteRecord) -> Result<SendProgress, PartError>;

    /// Whether the standby may serve a former state of what [`SendProgress::missing`] names. Otherwise it only lacks that.
    fn leaves_stale_data(&self) -> bool {
        true
    }

    /// Answers a call of [`SitePart::send`], on any machine of the standby. Its signature, pair, epoch and copy have been checked.
    async fn receive(&self, site: &SiteRecord, call: &str, body: Bytes)
    -> Result<Bytes, PartError>;

    /// Looks at the drives themselves for at most `time`, so that the next examination knows of recent damage.
    async fn spot_check(&self, _time: Duration) -> Result<(), PartError> {
        Ok(())
    }

    /// Examines what this standby has of the part beyond its records. `None` if the records are all: the metadata store
    /// cannot lose one of them unnoticed.
    async fn examine(&self) -> Result<Option<CopyExamination>, PartError> {
        Ok(None)
    }

    /// The things at this site that are never sent, such as open uploads. The work is bounded.
    async fn left_behind(&self) -> Result<Vec<Shortfall>, PartError>;

    /// The work that this standby has from its time as the primary, such as messages. The count is bounded.
    async fn waiting_at_standby(&self) -> Result<Vec<Shortfall>, PartError> {
        Ok(Vec::new())
    }

    /// Some of what this site's clients have made, such as `bucket photos`. Only a site without any may become a standby.
    async fn contents(&self) -> Result<Vec<String>, PartError>;

    /// The things that were set aside at this site.
    async fn kept(&self) -> Result<Vec<Kept>, PartError> {
        Ok(Vec::new())
    }

    /// Sets aside what only this standby has of a deleted tenant, such as recovered buckets, so that a new tenant with the
    /// number `account` finds none of it. It deletes nothing, and leaves what follows the primary. It can be repeated.
    async fn hide_leftovers(
        &self,
        _site: &SiteRecord,
        _account: AccountId,
    ) -> Result<(), PartError> {
        Ok(())
    }

    /// Discards a bounded amount of what has been kept long enough. The leader calls it in every role.
    async fn expire_kept(&self, _site: &SiteRecord) -> Result<(), PartError> {
        Ok(())
    }

    /// Gives `kept` to the tenant that has its account number, under `name`.
    async fn recover(&self, kept: &Kept, _name: &str) -> Result<(), PartError> {
        Err(PartError::new(ErrorKind::NotFound, format!("{} is not kept here", kept.id)))
    }

    /// Deletes `kept`.
    async fn discard(&self, kept: &Kept) -> Result<(), PartError> {
        Err(PartError::new(ErrorKind::NotFound, format!("{} is not kept here", kept.id)))
    }
}

/// The result of one step of sending.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SendProgress {
    /// Every change that was acknowledged before this reading of the monotonic clock is durable at the standby, except those in
    /// `missing`. Read the clock before the logs. `None` while that is unknown, or the copy is unfinished.
    pub complete_at: Option<Duration>,
    /// The things that the standby lacks or refuses. Each step gives the whole list.
    pub missing: Vec<Shortfall>,
    /// Whether the standby can read what it has; `None` as for [`SitePart::examine`], and before the first result.
    pub verdict: Option<CopyVerdict>,
    /// The things that the primary cannot read, and has not got back from the standby.
    pub lost_at_primary: Vec<Shortfall>,
    /// Set during a copy or comparison of everything.
    pub copying: Option<CopyProgress>,
    /// Whether the next step should follow at once.
    pub has_more: bool,
}

/// A standby's examination of its own copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyExamination {
    /// Whether it can read all of it.
    pub verdict: CopyVerdict,
    /// The things that it cannot read, or has no result for.
    pub missing: Vec<Shortfall>,
}

/// Things of one kind that a failover would not find.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Shortfall {
    /// Their kind, such as `open uploads` or `versions of objects`.
    pub what: String,
    /// Their place, such as `bucket photos`.
    pub place: String,
    /// Their number as far as it is known, if they were counted.
    pub count: Option<u64>,
    /// The reason why the standby lacks them.
    pub cause: String,
}

impl Display for Shortfall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.what)?;
        if let Some(count) = self.count {
            write!(f, " ({count})")?;
        }
        write!(f, " in {}: {}", self.place, self.cause)
    }
}

/// The progress of a copy of everything.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CopyProgress {
    /// The counted things, such as `buckets`.
    pub unit: String,
    /// The number that is done.
    pub done: u64,
    /// The whole number, if it is known.
    pub total: Option<u64>,
}

/// A bucket, table, backup or queue that was set aside.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// The name that operators give to commands. It is unique among all parts.
    pub id: String,
    /// `bucket`, `table`, `backup` or `queue`.
    pub kind: String,
    /// The name that it had.
    pub name: String,
    /// Its tenant.
    pub account: AccountId,
    /// The reason why it was set aside.
    pub cause: KeptCause,
    /// Its size in bytes, if that is counted.
    pub size_bytes: Option<u64>,
    /// When it was set aside.
    pub kept_at: UnixMillis,
    /// When it is discarded; `None` if only an operator discards it.
    pub expires_at: Option<UnixMillis>,
}

/// The reason why something was set aside.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum KeptCause {
    /// The primary deleted it.
    Deleted,
    /// It has changes or bytes that the primary lacks.
    Unsent,
    /// It has the versions that the primary has lately removed from a bucket, in case that bucket is deleted next.
    Removed,
}

/// A part failed. The kind and the text reach the other site and operators, so the text has no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct PartError {
    /// The caller's next step.
    pub kind: ErrorKind,
    /// The cause, for people.
    pub message: String,
}

impl PartError {
    /// An error of `kind` that reads as `message`.
    pub fn new(kind: ErrorKind, message: impl Display) -> Self {
        Self { kind, message: message.to_string() }
    }
}

impl From<KvError> for PartError {
    fn from(error: KvError) -> Self {
        Self::new(error.kind(), error)
    }
}

impl From<Contended> for PartError {
    fn from(error: Contended) -> Self {
        KvError::from(error).into()
    }
}

impl From<LinkError> for PartError {
    fn from(error: LinkError) -> Self {
        Self::new(error.kind(), error)
    }
}
