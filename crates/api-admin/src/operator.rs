//! What operators ask of a running cluster: questions and orders, and who carries them out.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use types::{DriveId, ErrorKind, JoinTokenId, NodeId};

/// A question or an order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ask {
    /// How the whole cluster is, and what is being done about it.
    Status,
    /// Makes a token by which one machine can join.
    CreateToken {
        /// For how long, in seconds.
        valid_s: u64,
        /// What it is for, in a word; may be empty.
        label: String,
    },
    /// Lists tokens.
    Tokens,
    /// Makes one worthless.
    RevokeToken {
        /// Which.
        id: JoinTokenId,
    },
    /// Lists nodes.
    Nodes,
    /// One node, with its drives.
    ShowNode {
        /// Which.
        id: NodeId,
    },
    /// Changes what is wanted of a node.
    Node {
        /// Which.
        id: NodeId,
        /// What.
        order: Wanted,
    },
    /// Lists drives.
    Drives,
    /// Changes what is wanted of a drive.
    Drive {
        /// Which.
        id: DriveId,
        /// What.
        order: Wanted,
    },
    /// Makes a directory of the machine that is asked a drive, without a restart.
    AddDrive {
        /// An empty directory; absolute.
        path: String,
    },
    /// Makes a lost drive of the machine that is asked anew, in the empty place where it was.
    ReplaceDrive {
        /// Which.
        id: DriveId,
    },
    /// Lists storage classes.
    Classes,
    /// Makes a storage class, or changes how its new objects are cut.
    SetClass {
        /// Which.
        name: String,
        /// Data and parity shards: `4+2`.
        geometry: String,
    },
    /// Removes a storage class.
    RemoveClass {
        /// Which.
        name: String,
    },
    /// Chooses the storage class of a bucket's objects whose requests name none.
    SetBucketClass {
        /// Which bucket.
        bucket: String,
        /// Which class.
        class: String,
    },
    /// Lists tenants.
    Tenants,
    /// One tenant.
    ShowTenant {
        /// By its number or its name.
        tenant: String,
    },
    /// Makes a tenant.
    CreateTenant {
        /// Its number, or its name.
        tenant: String,
    },
    /// Removes a tenant that has nothing.
    RemoveTenant {
        /// By its number or its name.
        tenant: String,
    },
    /// Lists access keys that were made while the cluster ran.
    Keys {
        /// Of this tenant; of all when it is left out.
        tenant: Option<String>,
    },
    /// Makes an access key, and the tenant if there is none.
    CreateKey {
        /// By its number or its name.
        tenant: String,
        /// What it is for, in a word; may be empty.
        label: String,
    },
    /// Says whether an access key can be used.
    SwitchKey {
        /// Which.
        id: String,
        /// Whether it can.
        is_disabled: bool,
    },
    /// Removes an access key for ever.
    RemoveKey {
        /// Which.
        id: String,
    },
    /// Lists the keys that are being replaced, and how far that is.
    Rotations,
    /// Replaces keys that tables and secrets are sealed under.
    Rotate {
        /// Which.
        whose: Whose,
    },
    /// What the clock of this machine shows, and whether it is believed.
    Clock {
        /// The operator says that it is right.
        is_right: bool,
    },
    /// What release each node speaks, and which one the cluster does.
    Upgrade,
    /// Lets the cluster use what only the newer release understands.
    FinalizeUpgrade,
}

/// Whose keys are replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Whose {
    /// Those of this tenant's tables, by its number or its name.
    Tenant(String),
    /// Those of all tenants' tables.
    AllTenants,
    /// Those of the keyring, and with them those of all tenants.
    Keyring,
}

/// What is wanted of a node, or of a drive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Wanted {
    /// It serves.
    Enable,
    /// What it has moves elsewhere.
    Drain,
    /// It is being worked on: it takes nothing new, and what it has stays where it is.
    Disable,
    /// It goes; what it still has is given up when that is `forced`.
    Remove {
        /// Whether data may be lost with it.
        forced: bool,
    },
    /// Nobody talks to it any more, and what it has counts as lost.
    Ban,
}

/// Why something was not done.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Refused {
    /// What the caller must do.
    pub kind: ErrorKind,
    /// For people: what happened, what was kept and what to do.
    pub message: String,
}

/// Carries out what operators ask.
#[async_trait::async_trait]
pub trait Operator: Send + Sync + 'static {
    /// Whether this is the token of an operator. Takes the same time wherever it differs.
    fn admits(&self, token: &str) -> bool;

    /// Answers, or does what was asked.
    ///
    /// # Errors
    /// [`Refused`].
    async fn carry_out(&self, ask: Ask) -> Result<Value, Refused>;
}
