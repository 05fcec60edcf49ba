//! The operations on a pair of sites: a primary and its standby.
//!
//! Only the control socket offers those that change something: pairing sends every secret of the cluster to another one.

mod check;
mod reply;
mod run;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::secret_url::SecretUrl;
pub use check::SiteCheck;
pub use reply::{
    CopyStateName, CopyStatus, KeptInfo, KeptList, OtherSite, PairStatus, PartStatus, RoleName,
    SiteStatus,
};
pub use standby::{CopyProgress, KeptCause, OrderRefusal, Shortfall};

/// Shows this site's role, and what a failover would lose.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct GetSiteStatus;

/// Makes an empty cluster the standby of this one.
#[derive(Serialize, Deserialize)]
pub struct AddSite {
    /// The S3 address of the empty cluster.
    pub to: SecretUrl,
    /// The S3 address at which that cluster reaches this one; this machine's listener if absent.
    pub own_url: Option<SecretUrl>,
    /// A root key of the empty cluster. It is used once, and not stored.
    pub access_key: String,
    /// The secret of that key.
    pub secret_key: String,
    /// The time for which the standby keeps a bucket or table that the primary has deleted; 7 days if absent.
    pub keep_deleted_secs: Option<u64>,
}

impl std::fmt::Debug for AddSite {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AddSite").field("access_key", &self.access_key).finish_non_exhaustive()
    }
}

/// Changes the other site's address, or how long deleted buckets and tables are kept.
#[derive(Debug, Serialize, Deserialize)]
pub struct ChangeSite {
    /// The new S3 address of the other site.
    pub to: Option<SecretUrl>,
    /// The time for which the standby keeps a bucket or table that the primary has deleted. Only the primary takes it.
    pub keep_deleted_secs: Option<u64>,
}

/// Replaces the secret of the pair at this site. The sites cannot talk until both have it.
// Not a field of `ChangeSite`: an older server would ignore the field and report success.
#[derive(Debug, Serialize, Deserialize)]
pub struct ReplaceSiteSecret {
    /// At least 32 random characters.
    pub secret: SecretUrl,
}

/// Exchanges the roles of this primary and its standby, without a loss.
#[derive(Debug, Serialize, Deserialize)]
pub struct SwitchOver {
    /// The longest pause of writes, after which this site takes them again; 30 seconds if absent.
    pub timeout_secs: Option<u64>,
}

/// Makes this standby the primary, after the loss of the other site.
#[derive(Debug, Serialize, Deserialize)]
pub struct PromoteSite {
    /// Promotes even a standby whose copy is unfinished, or not known to be readable.
    #[serde(default)]
    pub accept_incomplete: bool,
}

/// Makes this site a copy of the other one again, and sets aside what only this site has.
#[derive(Debug, Serialize, Deserialize)]
pub struct RejoinSite;

/// Ends the pair. Each site keeps its data.
#[derive(Debug, Serialize, Deserialize)]
pub struct RemoveSite;

/// Lists the buckets, tables, backups and queues that this site has set aside.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListKept;

/// Gives a bucket, table, backup or queue that was set aside to the tenant that has its account number.
#[derive(Debug, Serialize, Deserialize)]
pub struct RecoverKept {
    /// Its id in the list, or its former name if only one has that.
    pub id: String,
    /// Its new name; its former one if absent.
    pub name: Option<String>,
}

/// Deletes a bucket, table, backup or queue that was set aside.
#[derive(Debug, Serialize, Deserialize)]
pub struct DiscardKept {
    /// Its id in the list, or its former name if only one has that.
    pub id: String,
}
