//! Stores the record of a new table, in one commit with the work that needs the table.

use std::collections::BTreeMap;
use std::sync::Arc;

use kv::{Batch, Guard, Write};
use tenancy::TableRef;
use tenancy::identity::StoredPolicy;
use types::TableId;

use super::{Description, Engine, TableHandle, ValidPolicy, any_table, policies, site};
use crate::definition::Definition;
use crate::error::{CreateError, Failure};
use crate::schema::job::{self, Job, Work};
use crate::schema::site_log::PolicyChange;
use crate::schema::table::{self, Table};
use crate::settings::{Settings, View};

/// A table that is not stored yet.
pub(super) struct TableDraft {
    place: TableRef,
    table: Table,
    policy: Option<StoredPolicy>,
    /// What each attempt commits together with the record.
    pub(super) batch: Batch,
}

impl TableDraft {
    pub(super) fn handle(&self) -> TableHandle {
        TableHandle { owner: self.place.owner, name: self.place.name.clone(), id: self.table.id }
    }
}

impl Engine {
    /// Gives a new table its id. Writes nothing.
    pub(super) async fn draft_table(
        &self,
        place: TableRef,
        mut definition: Definition,
        mut settings: Settings,
        stream: Option<View>,
        policy: Option<ValidPolicy>,
    ) -> Result<TableDraft, CreateError> {
        settings.counts_collections = !definition.local.is_empty();
        settings.is_spread = self.inner.may_spread().await?;
        settings.counts_by_slice = settings.is_spread;
        let runtime = &self.inner.config.runtime;
        let id = TableId::new(runtime.entropy.nonzero_u64());
        let now = runtime.clock.now();
        let mut batch = Batch::default();
        if let Some(view) = stream {
            let number =
                settings.begin_stream(&mut definition, view, now).ok_or(Failure::Damaged)?;
            let job = Job::new(&place, Work::Trim).encode()?;
            batch.put(job::key(id, number).map_err(Failure::from)?, job);
        }
        if let Some(policy) = &policy {
            assert_eq!(any_table(&policy.table), any_table(&place), "another table's policy");
            policy.put(&mut batch, id)?;
        } else {
            batch.write(Write::Delete(policies::key(&place)?));
        }
        let policy = policy.map(|valid| valid.policy);
        Ok(TableDraft { place, table: Table::new(id, now, definition, settings), policy, batch })
    }

    /// Commits the table together with `batch`. Gives `None` after a conflict over another record.
    #[runtime::boxed]
    pub(super) async fn try_create(
        &self,
        draft: &TableDraft,
        mut batch: Batch,
    ) -> Result<Option<Description>, CreateError> {
        let config = &self.inner.config;
        let place = &draft.place;
        let key = table::key(place).map_err(Failure::from)?;
        // Without the tenant's keys, the table could store no item.
        let tenant = config.keychain.recorded(place.owner).await.map_err(Failure::from)?;
        let tenant = tenant.ok_or(Failure::NoKeys)?;
        let mark = site::mark_of_new_table(&*config.kv, &mut batch).await?;
        let table = draft.table.sealed_under(tenant.newest).marked(mark);
        batch.guards.extend_from_slice(&draft.batch.guards);
        batch.writes.extend_from_slice(&draft.batch.writes);
        batch.guard(Guard::Absent(key.clone()));
        batch.guard(tenant.guard);
        batch.put(key.clone(), table.encode()?);
        site::forward_table(&mut batch, place, &table, PolicyChange::to(draft.policy.clone()))?;
        let made = kv::commit_known(&*config.kv, (config.writer)(), batch).await;
        if let Some(version) = made.map_err(Failure::from)? {
            return Ok(Some(Description {
                owner: place.owner,
                name: place.name.clone(),
                table: Arc::new(table),
                version,
                items: 0,
                bytes: 0,
                indexes: BTreeMap::new(),
            }));
        }
        match config.kv.get(&key).await.map_err(Failure::from)? {
            Some(_) => Err(CreateError::Exists(place.name.clone())),
            None => Ok(None),
        }
    }
}
