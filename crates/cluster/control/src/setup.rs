//! Operations that apply a set-up file and export one.
//!
//! The work needs the faces, which lie in a higher layer, so the server supplies it as a [`SetupService`].

use iam::reconcile::{IdentityStates, KeySecrets};
use serde::{Deserialize, Serialize};
use setup_file::{LoadedSetup, RefusedFile, SetupFile, TenantSetup};
use types::{AccountId, ErrorKind};

use crate::handles::Control;
use crate::operation::{Operation, OperationError, Progress, Refusal};

/// Brings the cluster into the state that a set-up file declares.
#[derive(Debug, Serialize, Deserialize)]
pub struct ApplySetup {
    /// The file, with its secrets.
    pub setup: LoadedSetup,
    /// Only validates and compares.
    #[serde(default)]
    pub dry_run: bool,
    /// Also removes the identities and settings that the file lacks.
    #[serde(default)]
    pub prune: bool,
}

/// Applies the revocations of a set-up file whose other fields or secrets cannot be read.
#[derive(Debug, Serialize, Deserialize)]
pub struct ApplyRevocations {
    /// See [`setup_file::MalformedFile::revocations`].
    pub part: LoadedSetup,
}

/// Describes the cluster as a set-up file without secrets.
#[derive(Debug, Serialize, Deserialize)]
pub struct ExportSetup {
    /// Only this tenant: a name or an account number.
    pub tenant: Option<String>,
}

/// Describes the cluster as a set-up file with the secrets of its keys. The audit log records it.
#[derive(Debug, Serialize, Deserialize)]
pub struct ExportSecrets {
    /// Only this tenant: a name or an account number.
    pub tenant: Option<String>,
    /// Leaves out all but identities.
    #[serde(default)]
    pub only_identities: bool,
}

/// The part of the cluster that an export describes.
#[derive(Clone, Debug)]
pub struct ExportScope {
    /// See [`ExportSecrets::tenant`].
    pub tenant: Option<String>,
    /// See [`ExportSecrets::only_identities`].
    pub only_identities: bool,
    /// Whether keys have their secrets.
    pub secrets: KeySecrets,
}

/// A cluster as a file.
#[derive(Debug, Serialize, Deserialize)]
pub struct SetupExport {
    /// The cluster's id.
    pub cluster: String,
    /// The file.
    pub file: SetupFile,
    /// Each names something that exists and that the file does not hold.
    pub notes: Vec<String>,
}

/// The changes that a file has made, or would make.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct SetupReport {
    /// One for each tenant, identity, bucket, table or queue.
    pub changes: Vec<SetupChange>,
    /// Each names something that stays different from the file, with the reason.
    pub kept: Vec<String>,
}

/// The change of one thing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetupChange {
    /// The kind of change.
    pub action: SetupAction,
    /// The tenant as the file names it; none for the root tenant.
    pub tenant: Option<String>,
    /// The kind of thing, such as `user` or `bucket`.
    pub kind: String,
    /// Its name.
    pub name: String,
    /// The fields that change in a thing that stays.
    pub fields: Vec<String>,
}

/// The kinds of [`SetupChange`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SetupAction {
    /// It is new.
    Create,
    /// A file or an import had created it, and it was removed since.
    Restore,
    /// Some of its fields change.
    Change,
    /// The file lacks it.
    Remove,
}

/// A file was not applied, or not made.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    /// The file has faults.
    #[error(transparent)]
    Refused(#[from] RefusedFile),
    /// The state of the cluster is unknown.
    #[error("the cluster cannot be read, so nothing was changed: {0}")]
    Unread(Refusal),
    /// A change failed.
    #[error(
        "{step} failed: {cause}. The {done} changes before it stay; apply the file again to continue"
    )]
    Stopped {
        /// The file's name and the change.
        step: String,
        /// The number of changes that were made.
        done: usize,
        /// The failure.
        cause: Refusal,
    },
}

impl OperationError for SetupError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Refused(_) => ErrorKind::Invalid,
            Self::Unread(cause) | Self::Stopped { cause, .. } => cause.kind,
        }
    }
}

impl std::fmt::Display for SetupChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let verb = match self.action {
            SetupAction::Create => "create",
            SetupAction::Restore => "restore",
            SetupAction::Change => "change",
            SetupAction::Remove => "remove",
        };
        write!(f, "{verb} {} {}", self.kind, self.name)?;
        if let Some(tenant) = self.tenant.as_ref().filter(|_| self.kind != "tenant") {
            write!(f, " of tenant {tenant}")?;
        }
        if !self.fields.is_empty() {
            write!(f, ": {}", self.fields.join(", "))?;
        }
        Ok(())
    }
}

/// Applies and exports set-up files. The crate `setup` implements it.
#[async_trait::async_trait]
pub trait SetupService: Send + Sync + 'static {
    /// See [`ApplySetup`].
    async fn apply(
        &self,
        control: &Control,
        request: &ApplySetup,
    ) -> Result<SetupReport, SetupError>;

    /// See [`ApplyRevocations`].
    async fn revoke(
        &self,
        control: &Control,
        part: &LoadedSetup,
    ) -> Result<Vec<SetupChange>, SetupError>;

    /// See [`ExportSetup`]. The caller has audited a request for secrets.
    async fn export(
        &self,
        control: &Control,
        scope: ExportScope,
    ) -> Result<SetupExport, SetupError>;

    /// See [`identity_states`].
    ///
    /// # Errors
    /// The first fault of `tenant`.
    fn identity_states(
        &self,
        tenant: &TenantSetup,
        account: AccountId,
    ) -> Result<IdentityStates, String>;
}

fn service(control: &Control) -> Result<&dyn SetupService, Refusal> {
    let starting = || {
        let message = "the server is still starting".to_owned();
        Refusal { kind: ErrorKind::Unavailable, message }
    };
    control.setup.get().map(|service| &**service).ok_or_else(starting)
}

/// The identities of an exported tenant, as states for the tenant `account` of this cluster.
///
/// # Errors
/// The first fault of `tenant`, or that the server is still starting.
pub fn identity_states(
    control: &Control,
    tenant: &TenantSetup,
    account: AccountId,
) -> Result<IdentityStates, Refusal> {
    let states = service(control)?.identity_states(tenant, account);
    states.map_err(|message| Refusal { kind: ErrorKind::Invalid, message })
}

impl Operation for ApplySetup {
    const NAME: &'static str = "apply_setup";
    type Reply = SetupReport;
    type Error = SetupError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        service(control).map_err(SetupError::Unread)?.apply(control, &self).await
    }
}

impl Operation for ApplyRevocations {
    const NAME: &'static str = "apply_revocations";
    type Reply = Vec<SetupChange>;
    type Error = SetupError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        service(control).map_err(SetupError::Unread)?.revoke(control, &self.part).await
    }
}

impl Operation for ExportSetup {
    const NAME: &'static str = "export_setup";
    type Reply = SetupExport;
    type Error = SetupError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let secrets = KeySecrets::Omitted;
        let scope = ExportScope { tenant: self.tenant, only_identities: false, secrets };
        service(control).map_err(SetupError::Unread)?.export(control, scope).await
    }
}

impl Operation for ExportSecrets {
    const NAME: &'static str = "export_secrets";
    type Reply = SetupExport;
    type Error = SetupError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let Self { tenant, only_identities } = self;
        let scope = ExportScope { tenant, only_identities, secrets: KeySecrets::Included };
        service(control).map_err(SetupError::Unread)?.export(control, scope).await
    }
}
