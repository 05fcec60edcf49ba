//! The replies of the operations on a pair of sites.

use copy_verdict::{CopyDoubt, CopyState, CopyVerdict};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use standby::{CopyProgress, Kept, KeptCause, PairView, PartReport, Shortfall};
use tenancy::site::SiteRole;

/// This site's place in a pair.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct SiteStatus {
    /// Absent if this site is not paired.
    pub pair: Option<PairStatus>,
}

/// A pair of sites, as this site knows it.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct PairStatus {
    /// This site's role.
    pub role: RoleName,
    /// Rises with each change of the primary.
    pub epoch: u64,
    /// Whether this standby refuses its primary, which was restored or went back in time.
    pub refuses_primary: bool,
    /// The other site.
    pub other: OtherSite,
    /// A failover now would lose at most the writes of this many milliseconds, and `missing` and `left_behind`.
    /// Absent while the standby has no whole copy, or `copy` is not readable.
    pub loss_ms: Option<u64>,
    /// Whether the standby can read the objects that it has.
    #[serde(default = "CopyStatus::unexamined")]
    pub copy: CopyStatus,
    /// Tenants, buckets and tables, each by itself.
    pub parts: Vec<PartStatus>,
    /// The things that the standby should have, and lacks.
    pub missing: Vec<Shortfall>,
    /// The things that the primary has and never sends.
    pub left_behind: Vec<Shortfall>,
    /// The messages and events that the standby has from its time as the primary.
    pub waiting_at_standby: Vec<Shortfall>,
    /// The time for which the standby keeps a bucket or table that the primary has deleted.
    pub keep_deleted_secs: u64,
    /// Each says what is wrong and what to do.
    pub problems: Vec<String>,
}

/// The verdict on a copy.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct CopyStatus {
    /// Whether it can be read.
    pub state: CopyStateName,
    /// What was seen, or why nothing was.
    pub evidence: String,
    /// The time since then, in milliseconds.
    pub age_ms: u64,
}

/// Whether a copy can be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CopyStateName {
    /// It was examined, and can be read.
    Readable,
    /// It was examined, and some of it cannot be read.
    Lost,
    /// No examination has a result.
    Unknown,
}

/// The role of a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RoleName {
    /// It takes writes.
    Primary,
    /// It has stopped writes for a switchover, and sends the last changes.
    HandingOver,
    /// It follows the primary, and serves reads.
    Standby,
    /// It is becoming the primary.
    TakingOver,
    /// The other site was promoted. This one changes nothing until it rejoins.
    Replaced,
}

/// The other site of a pair.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct OtherSite {
    /// Its S3 address.
    pub url: String,
    /// Its cluster's id.
    pub cluster: String,
    /// Its role; absent if it does not answer.
    pub role: Option<RoleName>,
    /// The cause, if it does not answer.
    pub error: Option<String>,
}

/// The progress of one kind of data.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct PartStatus {
    /// `tenants`, `buckets` or `tables`.
    pub name: String,
    /// See the pair's `loss_ms`.
    pub loss_ms: Option<u64>,
    /// Set during a copy or comparison of everything.
    pub copying: Option<CopyProgress>,
    /// The cause, if its last step failed.
    pub error: Option<String>,
}

/// The things that this site has set aside.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct KeptList {
    /// The oldest first.
    pub kept: Vec<KeptInfo>,
}

/// A bucket, table, backup or queue that was set aside.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct KeptInfo {
    /// Its name for `site recover` and `site discard`.
    pub id: String,
    /// `bucket`, `table`, `backup` or `queue`.
    pub kind: String,
    /// The name that it had.
    pub name: String,
    /// The account number of its tenant.
    pub account: String,
    /// The reason why it was set aside.
    pub cause: KeptCause,
    /// The size of its objects or items; absent for a queue.
    pub size_bytes: Option<u64>,
    /// When it was set aside, in milliseconds since 1970.
    pub kept_at_ms: u64,
    /// When it is discarded; absent if only an operator discards it.
    pub expires_at_ms: Option<u64>,
}

impl CopyStatus {
    fn unexamined() -> Self {
        CopyVerdict::unknown(CopyDoubt::NotExamined).into()
    }
}

impl From<CopyVerdict> for CopyStatus {
    fn from(verdict: CopyVerdict) -> Self {
        let state = match verdict.state() {
            CopyState::Readable => CopyStateName::Readable,
            CopyState::Lost => CopyStateName::Lost,
            CopyState::Unknown => CopyStateName::Unknown,
        };
        let age_ms = verdict.age().as_millis().try_into().unwrap_or(u64::MAX);
        Self { state, evidence: verdict.evidence().to_owned(), age_ms }
    }
}

impl From<SiteRole> for RoleName {
    fn from(role: SiteRole) -> Self {
        match role {
            SiteRole::Primary => Self::Primary,
            SiteRole::HandingOver => Self::HandingOver,
            SiteRole::Standby => Self::Standby,
            SiteRole::TakingOver => Self::TakingOver,
            SiteRole::Replaced => Self::Replaced,
        }
    }
}

impl From<PairView> for PairStatus {
    fn from(view: PairView) -> Self {
        let PairView {
            site,
            refuses_primary,
            other_role,
            loss_ms,
            verdict,
            missing,
            parts,
            left_behind,
            waiting_at_standby,
            problems,
        } = view;
        let part = |PartReport { name, loss_ms, copying, error, .. }| PartStatus {
            name,
            loss_ms,
            copying,
            error,
        };
        Self {
            role: site.role.into(),
            epoch: site.epoch,
            refuses_primary,
            other: OtherSite {
                url: site.other_url,
                cluster: site.other_cluster.to_string(),
                role: other_role.as_ref().ok().map(|role| (*role).into()),
                error: other_role.err(),
            },
            loss_ms,
            copy: verdict.map_or_else(CopyStatus::unexamined, Into::into),
            parts: parts.into_iter().map(part).collect(),
            missing,
            left_behind,
            waiting_at_standby,
            keep_deleted_secs: site.keep_deleted_seconds,
            problems,
        }
    }
}

impl From<Kept> for KeptInfo {
    fn from(
        Kept { id, kind, name, account, cause, size_bytes, kept_at, expires_at }: Kept,
    ) -> Self {
        let account = account.to_string();
        let expires_at_ms = expires_at.map(|at| at.0);
        Self { id, kind, name, account, cause, size_bytes, kept_at_ms: kept_at.0, expires_at_ms }
    }
}
