//! Makes this machine's disks follow the record of the shares.

use std::time::Duration;

use futures::StreamExt as _;
use key_shares::{Epoch, Holder};
use membership::nodes::KeyCustody;

use super::{KeyRequest, SharesRecord};
use crate::keyring::KeyringRotation;

/// How often the outside holder must prove that it still decrypts its share.
const OUTSIDE_TEST: Duration = Duration::from_secs(60);

impl KeyringRotation {
    /// One look. The caller holds the turn, and has the keyring.
    pub(in crate::keyring) async fn follow_shares(&self) -> anyhow::Result<()> {
        let shares = self.files.shares();
        let Some(record) = self.current_record().await? else { return Ok(()) };
        if record.is_stored() {
            let sealer = self.keychain.sealer().await?;
            let key = sealer.map(|sealer| sealer.control_key().clone());
            let mut state = shares.state.lock();
            state.sealing_key = key.or(state.sealing_key.take());
        }
        // Without a record, a restore has removed it, and a holder is about to correct that.
        if record.is_stored() && !record.is_sealed && shares.is_sealed() {
            self.files.return_to_plain().await?;
            tracing::info!("the keyring lies on the drives in plain again");
        }
        match &record.target {
            Some(target) => self.follow_target(&record, &target.epoch).await,
            None if record.is_settled && !shares.is_sealed() => self.end_epochs().await,
            None => {}
        }
        Ok(())
    }

    /// The record, unless a restore has set it back. It is corrected then, so that no retired epoch returns.
    pub(super) async fn current_record(&self) -> anyhow::Result<Option<SharesRecord>> {
        // Before the read: this machine learns of an epoch only from the record.
        let highest = self.files.shares().highest_epoch();
        let record = SharesRecord::read(&*self.kv).await?;
        if highest <= record.number {
            return Ok(Some(record));
        }
        if record.after_restore(highest).commit(&self.records).await? {
            tracing::warn!("a restore brought back retired shares, so the holders get new ones");
        }
        Ok(None)
    }

    async fn follow_target(&self, record: &SharesRecord, target: &Epoch) {
        let shares = self.files.shares();
        let own = self.own_holders(target);
        let was_known = shares.knows(target.id);
        if !own.is_empty() && !self.fetch_epoch(target).await {
            return;
        }
        let has_retired = shares.retire_epochs(record);
        if self.test_outside_holder().await || !was_known || has_retired {
            self.files.spread().await;
        }
        let holdings = self.files.share_holdings();
        let is_stored = holdings.epochs.contains_key(&target.id);
        let has_drives = !self.files.drive_dirs().is_empty();
        // A machine with drives that is no holder waits for the next epoch: a restored target may have no holder left.
        let may_erase = match shares.custody() {
            KeyCustody::OwnFile => self.files.has_plain_copy(),
            KeyCustody::Drives | KeyCustody::OutsideHolder => is_stored || !has_drives,
        };
        let is_done = {
            let state = shares.state.lock();
            let has_other = state.epochs.iter().any(|secrets| secrets.epoch().id != target.id);
            state.is_settled
                && !has_other
                && (state.is_sealed || shares.custody() == KeyCustody::OwnFile)
        };
        if !record.is_settled || !may_erase || is_done {
            return;
        }
        {
            let mut state = shares.state.lock();
            state.epochs.retain(|secrets| secrets.epoch().id == target.id);
            state.is_settled = true;
            state.is_sealed = shares.custody() != KeyCustody::OwnFile;
        }
        self.files.spread().await;
        tracing::info!(epoch = target.number, "this machine keeps only the shares of one epoch");
    }

    /// Erases all shares, once the keyring is durable in plain.
    async fn end_epochs(&self) {
        let shares = self.files.shares();
        let is_done = {
            let state = shares.state.lock();
            state.is_settled && state.epochs.is_empty()
        };
        if is_done || !(shares.highest_epoch() == 0 || self.files.has_plain_copy()) {
            return;
        }
        {
            let mut state = shares.state.lock();
            state.epochs.clear();
            state.is_settled = true;
        }
        self.files.spread().await;
    }

    /// Returns whether this machine knows the secrets of `target` now.
    pub(super) async fn fetch_epoch(&self, target: &Epoch) -> bool {
        let shares = self.files.shares();
        if shares.knows(target.id) {
            return true;
        }
        let mut replies = self.others.keys(KeyRequest::Bundle);
        while let Some(reply) = replies.next().await {
            let mut epochs = reply.bundle.map(|bundle| bundle.epochs).unwrap_or_default();
            if epochs.iter().all(|secrets| secrets.epoch() != target) {
                continue;
            }
            // The older ones too, if a holder that is off may need this machine's share of them.
            epochs.retain(|secrets| {
                let epoch = secrets.epoch();
                epoch == target
                    || (epoch.number < target.number && !self.own_holders(epoch).is_empty())
            });
            shares.state.lock().learn(epochs);
            return true;
        }
        false
    }

    /// The holders of `epoch` whose shares belong on the disks that this machine has open.
    fn own_holders(&self, epoch: &Epoch) -> Vec<Holder> {
        let Some(places) = self.files.share_places() else { return Vec::new() };
        let drives = self.files.drive_ids().into_iter().map(Holder::Drive);
        let all = drives.chain([Holder::Machine(places.node())]);
        all.filter(|holder| epoch.holders.contains_key(holder)).collect()
    }

    /// Returns whether it was due.
    async fn test_outside_holder(&self) -> bool {
        let shares = self.files.shares();
        let Some(node) = self.files.share_places().map(|places| places.node()) else {
            return false;
        };
        let now = self.runtime.clock.monotonic();
        let is_routine = shares.outside.is_some() && now >= *self.outside_test_at.lock();
        if !is_routine && !shares.lacks_outside_share(node) && shares.outside_fault().is_none() {
            return false;
        }
        shares.renew_outside_shares(node).await;
        *self.outside_test_at.lock() = now + OUTSIDE_TEST;
        true
    }
}
