//! Fills a new table for a restore or an import. It serves no requests until it is complete.

use std::collections::BTreeMap;
use std::sync::Arc;

use kv::{Batch, KvError};
use tenancy::action::{Action, BatchWriteItem, ImportTable, RestoreTableToPointInTime};
use tenancy::{Authorized, TableRef};

use super::cached_table::Growth;
use super::creation::TableDraft;
use super::log::TableHandle;
use super::site::Cause;
use super::write::fits;
use super::{Description, Engine};
use crate::definition::Definition;
use crate::error::{CreateError, Failure, WriteError};
use crate::recovery::TablePhase;
use crate::settings::Settings;
use crate::value::{Item, ValueError, check_shape, item_size};

/// With their entries in 25 indexes, these still fit into one batch.
const ITEMS_PER_BATCH: usize = 128;
const BATCH_ITEM_BYTES: usize = 128 << 10;

/// An action that may fill a table that does not exist yet.
pub trait FillsTable:
    Action<Resource = TableRef, Depends = tenancy::action::Unconditional>
{
}

impl FillsTable for BatchWriteItem {}
impl FillsTable for ImportTable {}

/// Gives the service's part of the batch that begins to load a cut, or refuses. It gets the source, the source's
/// description, and the new table.
pub type CutLoader<'a, E> =
    &'a (dyn Fn(&TableHandle, &Description, &TableHandle) -> Result<Batch, E> + Sync);

impl Definition {
    /// Refuses an item that such a table cannot store. Puts and imports share this check.
    ///
    /// # Errors
    /// As a put of the item.
    pub fn admit(&self, item: &Item) -> Result<(), WriteError> {
        self.check_item(item)?;
        check_shape(item)?;
        if item.iter().any(|(name, _)| name.is_empty()) {
            return Err(ValueError::EmptyName.into());
        }
        if fits(item) { Ok(()) } else { Err(WriteError::TooLarge) }
    }
}

impl Engine {
    /// Creates a table that awaits its items, in the batch that `begin` gives.
    ///
    /// # Errors
    /// [`CreateError`].
    pub async fn begin_loading<A: FillsTable>(
        &self,
        proof: Authorized<A>,
        definition: Definition,
        settings: Settings,
        begin: &(dyn Fn(&TableHandle) -> Result<Batch, KvError> + Sync),
    ) -> Result<Description, CreateError> {
        let draft = self.draft_to_load(proof, definition, settings).await?;
        let batch = begin(&draft.handle()).map_err(Failure::from)?;
        kv::transact(&self.inner.config.runtime, || self.try_create(&draft, batch.clone())).await
    }

    /// Does [`Self::begin_cut`] on `source` and [`Self::begin_loading`] on `target` in one commit, so that a crash leaves
    /// neither without the other. Gives the new table.
    ///
    /// # Errors
    /// [`Failure`] for the source, [`CreateError`] for the target, or those of `loader`.
    pub async fn begin_loading_cut<E: From<Failure> + From<CreateError> + From<kv::Contended>>(
        &self,
        source: Authorized<RestoreTableToPointInTime>,
        cut: u64,
        target: Authorized<BatchWriteItem>,
        definition: Definition,
        settings: Settings,
        loader: CutLoader<'_, E>,
    ) -> Result<Description, E> {
        let draft = self.draft_to_load(target, definition, settings).await?;
        let source = source.into_resource();
        kv::transact(&self.inner.config.runtime, || async {
            let known = self.inner.read_table(&source).await?;
            let described = self.inner.describe(&known).await?;
            let batch = loader(&known.handle(), &described, &draft.handle())?;
            let batch = known.rewrite(batch, |log, _| log.cuts.push(cut))?;
            Ok::<_, E>(self.try_create(&draft, batch).await?)
        })
        .await
    }

    async fn draft_to_load<A: FillsTable>(
        &self,
        proof: Authorized<A>,
        mut definition: Definition,
        settings: Settings,
    ) -> Result<TableDraft, CreateError> {
        let creator = tenancy::holdings::creator_guard(&proof).map_err(Failure::from)?;
        let place = proof.into_resource();
        definition.global.iter_mut().for_each(|index| index.is_filling = false);
        let settings = Settings { phase: Some(TablePhase::Creating), ..settings };
        let mut draft = self.draft_table(place, definition, settings, None, None).await?;
        draft.batch.guards.extend(creator);
        Ok(draft)
    }

    /// Stores items that [`Definition::admit`] takes. Of several with one key the last wins. It can be repeated.
    ///
    /// # Errors
    /// [`Failure::NoTable`] once the table is deleted or complete, or another [`Failure`].
    #[runtime::boxed]
    pub async fn load_items(&self, table: &TableHandle, mut items: &[Item]) -> Result<(), Failure> {
        while !items.is_empty() {
            let mut bytes = 0;
            let has_room = |item: &&Item| {
                bytes += item_size(item);
                bytes <= BATCH_ITEM_BYTES
            };
            let (some, rest) = items
                .split_at(items.iter().take(ITEMS_PER_BATCH).take_while(has_room).count().max(1));
            kv::transact(&self.inner.config.runtime, || self.try_load(table, some)).await?;
            items = rest;
        }
        Ok(())
    }

    async fn try_load(&self, table: &TableHandle, items: &[Item]) -> Result<Option<()>, Failure> {
        let known = self.creating(table).await?.ok_or(Failure::NoTable)?;
        known.table.require_writable()?;
        let placed = items
            .iter()
            .map(|item| Ok((known.places().of(item, None).ok_or(Failure::Damaged)?, item)));
        let placed: BTreeMap<_, _> = placed.collect::<Result<_, Failure>>()?;
        let found = self.inner.config.kv.multi_get(&Vec::from_iter(placed.keys().cloned())).await?;
        let (mut batch, mut total) = (Batch::default(), Growth::default());
        for ((at, item), found) in placed.into_iter().zip(found) {
            let old = found.as_ref().map(|found| known.open(&at, &found.value)).transpose()?;
            let growth = known.change(
                &mut batch,
                &at,
                found.map(|it| it.revision),
                old.as_ref(),
                Some(item),
            )?;
            known.forward(&mut batch, &at, old.as_ref(), Some(item), Cause::Client)?;
            total += growth;
        }
        known.grow(&mut batch, total);
        known.guard(&mut batch);
        let mut reservation = self.inner.reservation(table.owner);
        reservation.cover(total.bytes)?;
        let is_committed = self.inner.commit(batch).await?;
        if !is_committed {
            reservation.cancel();
        }
        Ok(is_committed.then_some(()))
    }

    /// Opens a complete table for requests, or else deletes it, in `batch`. Gives `false` if a guard has failed.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn end_loading(
        &self,
        table: &TableHandle,
        is_complete: bool,
        mut batch: Batch,
    ) -> Result<bool, Failure> {
        match self.creating(table).await? {
            None => {}
            Some(known) if is_complete => {
                known.table.require_writable()?;
                let settings = Settings { phase: None, ..known.table.settings.clone() };
                let table = known.table.with(known.table.definition.clone(), settings);
                known.replace(&mut batch, &table)?;
            }
            Some(known) => batch = known.removal(batch)?,
        }
        self.inner.commit(batch).await
    }

    async fn creating(
        &self,
        table: &TableHandle,
    ) -> Result<Option<Arc<super::CachedTable>>, Failure> {
        Ok(self
            .inner
            .find(table)
            .await?
            .filter(|known| known.table.settings.phase == Some(TablePhase::Creating)))
    }
}
