//! Describes a cluster as a file.

use control::setup::{ExportScope, SetupExport};
use iam::ImportedKind;
use iam::reconcile::KeySecrets;
use quotas::TenantLimits;
use setup_file::{SetupFile, TenantSetup};
use tenancy::account::{self, Account, Tenant};
use types::ErrorKind;

use crate::accounts::AccountNumbers;
use crate::caller_ids::arns_by_id;
use crate::faces::OperatorFaces;
use crate::failure::{StepFailure, StepResult};
use crate::handles::SetupHandles;
use crate::references::{ExportedTenant, KnownPrincipals};
use crate::{buckets, closure, identities, queues, tables, tenants};

/// Fails if anything cannot be read, because a file without it would pass for a complete one.
pub(crate) async fn export(
    control: &SetupHandles,
    faces: &OperatorFaces,
    scope: &ExportScope,
) -> StepResult<SetupExport> {
    let all = account::list(&*control.kv).await?;
    let existing = all.iter().map(|account| account.id.to_string()).collect();
    let accounts = match &scope.tenant {
        Some(text) => {
            let tenant = text
                .parse::<Tenant>()
                .map_err(|error| StepFailure::new(ErrorKind::Invalid, error))?;
            vec![account::called(&*control.kv, &tenant).await?]
        }
        None => all,
    };
    let mut limits = control.quotas.list().await?;
    let mut tenants = Vec::new();
    for account in &accounts {
        let mut tenant = match scope.only_identities {
            true => without_data(account),
            false => {
                let limits = limits.remove(&account.id).unwrap_or_default();
                Box::pin(with_data(control, faces, account, limits)).await?
            }
        };
        if closure::is_closed(account.settings.limit.as_deref()) {
            let note =
                "that a set-up file has closed the tenant, and changed only some of its policies";
            tenant.notes.push(note.to_owned());
        }
        add_identities(control, scope.secrets, &mut tenant).await?;
        tenants.push(tenant);
    }
    let arns = Box::pin(arns_by_id(control, &mut tenants)).await?;
    let known = KnownPrincipals::new(tenants.iter(), existing);
    let mut file = SetupFile::default();
    let mut notes = Vec::new();
    for (account, mut tenant) in accounts.into_iter().zip(tenants) {
        tenant.drop_missing(control, &known, &arns);
        if account.id == control.root_account {
            file.root = tenant.setup;
            notes.append(&mut tenant.notes);
        } else {
            let label = account.name.map_or(account.id.to_string(), |name| name.to_string());
            notes.extend(tenant.notes.iter().map(|note| format!("tenant {label}, {note}")));
            file.tenants.insert(label, tenant.setup);
        }
    }
    Ok(SetupExport { cluster: control.cluster_id.clone(), file, notes })
}

fn without_data(account: &Account) -> ExportedTenant {
    // They restrict the identities, so their absence must not go unnoticed.
    let settings = &account.settings;
    let mut notes =
        Vec::from_iter(settings.limit.as_ref().map(|_| "the tenant's limit".to_owned()));
    notes.extend(
        settings.public_access_block.map(|_| "the tenant's public access block".to_owned()),
    );
    // Identities alone go to any tenant of any cluster, whose root tenant is a stranger to them.
    let numbers = AccountNumbers { own: account.id, root: account.id };
    ExportedTenant { numbers, setup: TenantSetup::default(), notes }
}

/// All of a tenant but its identities.
async fn with_data(
    control: &SetupHandles,
    faces: &OperatorFaces,
    account: &Account,
    limits: TenantLimits,
) -> StepResult<ExportedTenant> {
    let numbers = AccountNumbers { own: account.id, root: control.root_account };
    let mut notes = Vec::new();
    let mut setup = tenants::export(control, account, numbers, limits, &mut notes).await?;
    setup.buckets = Box::pin(buckets::export(control, faces, numbers, &mut notes)).await?;
    setup.queues = Box::pin(queues::export(control, faces, numbers)).await?;
    if control.tables.is_some() {
        setup.tables = Box::pin(tables::export(faces, numbers, &mut notes)).await?;
    }
    for target in control.events.targets(Some(account.id)).await? {
        notes.push(format!("event target {}", target.name));
    }
    for operator in control.iam.operators().await? {
        if operator.account == account.id {
            notes.push(format!("that {} is an operator", operator.arn));
        }
    }
    Ok(ExportedTenant { numbers, setup, notes })
}

async fn add_identities(
    control: &SetupHandles,
    secrets: KeySecrets,
    ExportedTenant { numbers, setup, notes }: &mut ExportedTenant,
) -> StepResult<()> {
    let exported = control.iam.export(numbers.own, secrets).await?;
    for name in &exported.with_password {
        notes.push(format!("user {name}: its password for the console"));
    }
    let has_keys = exported.states.keys().any(|entry| entry.kind == ImportedKind::Key);
    if has_keys && secrets == KeySecrets::Omitted {
        notes.push("the secrets of keys, which another cluster needs: add --secrets".to_owned());
    }
    identities::export(exported.states, *numbers, setup);
    Ok(())
}
