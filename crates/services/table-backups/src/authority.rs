//! Authorises the steps of an export or an import for its author, under the current policies.
//!
//! A transfer that release 0.3 began has no author. It finishes as the tenant's root.

use tables::access::TableAccess;
use tables::engine::AccessError;
use tenancy::action::{Action, ExportTableToPointInTime, ImportTable};
use tenancy::policy::KeyValues;
use tenancy::{
    Authorized, Principal, Refusal, RequestContext, Requester, Resource, TableAddress, TableRef,
};
use types::AccessKeyId;

use crate::TableBackups;
use crate::error::BackupError;
use crate::transfer::{Transfer, TransferKind};

/// Stands in the audit log for the access key of a transfer without an author.
const ACTOR: &str = "undercroft-table-backups";

impl TableBackups {
    /// Refuses if the author could no longer begin this transfer on its table.
    pub(crate) async fn authorize_table(&self, transfer: &Transfer) -> Result<(), BackupError> {
        match transfer.kind {
            TransferKind::Export { .. } => {
                self.require::<ExportTableToPointInTime>(transfer, &TableAccess::default()).await
            }
            TransferKind::Import { .. } => {
                let access = TableAccess { is_creation: true, ..TableAccess::default() };
                self.require::<ImportTable>(transfer, &access).await
            }
            TransferKind::Backup { .. } | TransferKind::Restore { .. } => Ok(()),
        }
    }

    /// A proof for the transfer's bucket, or for one of its objects.
    pub(crate) async fn authorize_s3<A: Action<Resource: Resource>>(
        &self,
        transfer: &Transfer,
        name: <A::Resource as Resource>::Name,
        keys: &KeyValues,
    ) -> Result<Authorized<A>, BackupError> {
        let now = self.runtime.clock.now();
        let Some(author) = &transfer.author else {
            let root =
                Principal::root(transfer.table.owner, AccessKeyId::new(ACTOR).expect("a valid id"));
            // The bytes cross no client's connection, so a policy that requires TLS admits them.
            let context = RequestContext { is_secure: true, ..RequestContext::at(now) };
            let requester = Requester { keys, ..Requester::new(&root, &context) };
            return Ok(self.gate.authorize_request::<A>(requester, name).await?);
        };
        let acting = author.acting_at(now).with_keys(keys);
        match self.gate.authorize_request::<A>(acting.requester(), name).await {
            Err(Refusal::AccessDenied) => {
                let cause =
                    format!("{author} is not authorized to perform {} in the bucket", A::NAME);
                Err(BackupError::Failed("S3AccessDenied", cause))
            }
            decided => Ok(decided?),
        }
    }

    async fn require<A: Action<Resource = TableRef>>(
        &self,
        transfer: &Transfer,
        access: &TableAccess<'_>,
    ) -> Result<(), BackupError> {
        let Some(author) = &transfer.author else { return Ok(()) };
        let refused = |refusal: Refusal| match refusal {
            Refusal::Kv(_) | Refusal::NotPrimary(_) => BackupError::from(refusal),
            Refusal::AccessDenied | Refusal::NoSuchBucket => {
                let cause =
                    format!("{author} is not authorized to perform {} on the table", A::NAME);
                BackupError::Failed("AccessDenied", cause)
            }
        };
        let acting = author.acting_at(self.runtime.clock.now());
        let principal = acting.principal().ok_or_else(|| refused(Refusal::AccessDenied))?;
        let table = &transfer.table;
        let address =
            TableAddress { owner: Some(table.owner), name: table.name.clone(), part: None };
        let case = self.gate.table_case(principal, address).await.map_err(refused)?;
        let facts = self.tables.facts_for(&case, access).await;
        match facts.authorize::<A>(&case, access, (acting.context(), acting.keys())) {
            // The tags of a later table with this name allow nothing.
            Ok(proof) if proof.resource().id.is_some_and(|id| id != table.id) => {
                Err(tables::Failure::NoTable.into())
            }
            Ok(_) => Ok(()),
            Err(AccessError::Refused(refusal)) => Err(refused(refusal)),
            Err(AccessError::Failure(failure)) => Err(failure.into()),
        }
    }
}
