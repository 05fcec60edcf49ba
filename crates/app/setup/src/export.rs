//! Describes a cluster as a file.

use control::Control;
use control::setup::{ExportScope, SetupExport};
use iam::ImportedKind;
use iam::reconcile::KeySecrets;
use setup_file::{SetupFile, TenantSetup};
use tenancy::account::{self, Tenant};
use types::ErrorKind;

use crate::accounts::AccountNumbers;
use crate::faces::OperatorFaces;
use crate::failure::{StepFailure, StepResult};
use crate::{buckets, identities, queues, tables, tenants};

/// Fails if anything cannot be read, because a file without it would pass for a complete one.
pub(crate) async fn export(
    control: &Control,
    faces: &OperatorFaces,
    scope: &ExportScope,
) -> StepResult<SetupExport> {
    let accounts = match &scope.tenant {
        Some(text) => {
            let tenant = text
                .parse::<Tenant>()
                .map_err(|error| StepFailure::new(ErrorKind::Invalid, error))?;
            vec![account::called(&*control.kv, &tenant).await?]
        }
        None => account::list(&*control.kv).await?,
    };
    let mut limits = control.quotas.list().await?;
    let mut file = SetupFile::default();
    let mut all_notes = Vec::new();
    for account in accounts {
        let own = account.id;
        // Identities alone go to any tenant of any cluster, whose root tenant is a stranger to them.
        let numbers = AccountNumbers {
            own,
            root: if scope.only_identities { own } else { control.root_account() },
        };
        let mut notes = Vec::new();
        let mut setup = TenantSetup::default();
        if !scope.only_identities {
            setup = tenants::export(
                control,
                &account,
                numbers,
                limits.remove(&own).unwrap_or_default(),
                &mut notes,
            )
            .await?;
            setup.buckets = Box::pin(buckets::export(control, faces, numbers, &mut notes)).await?;
            setup.queues = Box::pin(queues::export(control, faces, numbers)).await?;
            if control.table_backups.is_some() {
                setup.tables = Box::pin(tables::export(faces, numbers, &mut notes)).await?;
            }
            for target in control.events.targets(Some(own)).await? {
                notes.push(format!("event target {}", target.name));
            }
        } else {
            // They restrict the identities, so their absence must not go unnoticed.
            let settings = &account.settings;
            notes.extend(settings.limit.as_ref().map(|_| "the tenant's limit".to_owned()));
            let block = settings.public_access_block;
            notes.extend(block.map(|_| "the tenant's public access block".to_owned()));
        }
        let exported = control.iam.export(own, scope.secrets).await?;
        notes.extend(
            exported
                .with_password
                .iter()
                .map(|name| format!("user {name}: its password for the console")),
        );
        let has_keys = exported.states.keys().any(|entry| entry.kind == ImportedKind::Key);
        if has_keys && scope.secrets == KeySecrets::Omitted {
            notes
                .push("the secrets of keys, which another cluster needs: add --secrets".to_owned());
        }
        identities::export(exported.states, numbers, &mut setup);
        if own == control.root_account() {
            file.root = setup;
            all_notes.append(&mut notes);
        } else {
            let label = account.name.map_or(own.to_string(), |name| name.to_string());
            all_notes.extend(notes.iter().map(|note| format!("tenant {label}, {note}")));
            file.tenants.insert(label, setup);
        }
    }
    Ok(SetupExport { cluster: control.store.cluster.clone(), file, notes: all_notes })
}
