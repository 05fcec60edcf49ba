//! Transitions: one version changes its storage class, and its stored bytes move to the class's tier and geometry.
//!
//! A move copies the stored bytes into new blobs, so sealed bytes need no key. It never changes a blob or a part set that
//! another version shares. Each batch guards the version and its bucket as they were read, and the last one changes the
//! version. The guard also proves that the old bytes were referenced while they were read.
//!
//! Not here: which versions are due ([`crate::expiry`]), and restores ([`crate::archive`]), which use the same moves.

mod draft;
mod parts;
mod seal;

use bucket_rules::ChangeKind;
use object_records::object::{Body, Object};
use object_records::{BlobLocation, BlobSpec, Home, Place};
use placement::DriveTier;
use runtime::Urgency;
use types::StorageClass;

pub(crate) use draft::{PartSetDraft, put_part};
pub(crate) use seal::{SealGoal, SealOutcome};

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::commit::Committer;
use crate::metadata::ledger::Ledger;
use crate::metadata::pending::{Pending, TakenBytes};
use crate::metadata::versions::StoredObject;
use crate::settings::classes::Chosen;

/// The place to which a body moves.
#[derive(Clone, Copy)]
pub(crate) enum BodyDestination {
    /// The tier and the geometry of a class.
    Class(BlobSpec),
    /// A tier; each blob keeps its geometry.
    Tier(DriveTier),
    /// No bytes move.
    Unchanged,
    /// The same place, under a new key.
    Sealed,
}

/// The move of one version's body.
pub(crate) struct BodyMove<'a> {
    pub(crate) engine: &'a Engine,
    pub(crate) place: Place<'a>,
    pub(crate) stored: &'a StoredObject,
    pub(crate) to: BodyDestination,
}

/// A body that is ready for the version's batch.
enum MovedBody<'a> {
    /// The version's record keeps its pointer.
    InPlace,
    Blob(TakenBytes),
    Parts(PartSetDraft<'a>),
}

impl Engine {
    /// Gives a version another storage class, unless it or its bucket has changed since it was read. Whether it did.
    /// Takes its own turns of the throttle.
    pub(crate) async fn transition(
        &self,
        place: Place<'_>,
        stored: &StoredObject,
        class: &StorageClass,
    ) -> Result<bool, Failure> {
        self.require_format_2("a transition").await?;
        let Chosen { class, asked } = self.choose_class(place.home, Some(class.clone())).await?;
        // The end of the restore moves the bytes to the class that the version has by then.
        let restore = stored.object.restore.filter(|_| self.is_archive(&class));
        let to = if restore.is_some() {
            BodyDestination::Unchanged
        } else {
            BodyDestination::Class(asked)
        };
        let finish = |object: &mut Object, ledger: &mut Ledger| {
            (object.class, object.restore) = (class, restore);
            ledger.announce_object(place, ChangeKind::Transitioned, object);
        };
        BodyMove { engine: self, place, stored, to }.run(finish).await
    }
}

impl BodyMove<'_> {
    /// Moves the bytes, lets `finish` change the version and add to its batch, and commits. `false`: the version or its
    /// bucket has changed.
    pub(crate) async fn run(
        self,
        finish: impl FnOnce(&mut Object, &mut Ledger),
    ) -> Result<bool, Failure> {
        let Some(moved) = self.move_body().await? else { return Ok(false) };
        self.commit(moved, finish).await
    }

    /// Gives the version its `moved` body. `false` after a conflict.
    async fn commit(
        &self,
        mut moved: MovedBody<'_>,
        finish: impl FnOnce(&mut Object, &mut Ledger),
    ) -> Result<bool, Failure> {
        let Self { engine, place, stored, .. } = *self;
        let _turn = engine.inner.throttle.turn(Urgency::Upkeep).await;
        let mut ledger = self.ledger();
        let mut object = stored.object.clone();
        let body = match &moved {
            MovedBody::InPlace => None,
            MovedBody::Blob(bytes) => bytes
                .blob()
                .map(|blob| Body::Blob { home: place.home.bucket(), blob: BlobLocation::of(blob) }),
            MovedBody::Parts(draft) => Some(Body::Parts(draft.finish(&mut ledger))),
        };
        if let Some(body) = body {
            ledger.detach(place, &object);
            object.body = body;
            ledger.attach(place, &object, &[]);
        }
        ledger.bucket_unchanged(&stored.bucket)?;
        finish(&mut object, &mut ledger);
        ledger.reclassify(place.home, &stored.object, &mut object, stored.is_head);
        ledger.update(place, &object, stored.revision, stored.is_head);
        let committer = Committer::new(engine, place.current_key());
        let verdict = match &mut moved {
            MovedBody::Blob(bytes) => committer.commit_body(ledger, bytes).await?,
            MovedBody::InPlace | MovedBody::Parts(_) => committer.commit(ledger.finish()).await?,
        };
        Ok(verdict.is_committed())
    }

    /// `None` after a conflict.
    async fn move_body(&self) -> Result<Option<MovedBody<'_>>, Failure> {
        match &self.stored.object.body {
            Body::Blob { home, blob } if self.must_move(blob) => {
                let bytes = self.copy_blob(Home::of(*home), blob, self.place.home).await?;
                Ok(Some(MovedBody::Blob(bytes)))
            }
            Body::Parts(set) => self.move_parts(*set).await,
            Body::Blob { .. } | Body::Inline => Ok(Some(MovedBody::InPlace)),
        }
    }

    fn spec_for(&self, blob: &BlobLocation) -> BlobSpec {
        match self.to {
            BodyDestination::Class(spec) => self.engine.topology().spec_for(spec, blob.len),
            BodyDestination::Tier(tier) => BlobSpec { tier, ..blob.asked },
            BodyDestination::Unchanged | BodyDestination::Sealed => blob.asked,
        }
    }

    fn must_move(&self, blob: &BlobLocation) -> bool {
        let (spec, topology) = (self.spec_for(blob), self.engine.topology());
        spec.tier != blob.asked.tier || topology.wanted(spec) != topology.wanted(blob.asked)
    }

    /// Copies a blob whose records are at `from` into a new one for `to`.
    async fn copy_blob(
        &self,
        from: Home,
        blob: &BlobLocation,
        to: Home,
    ) -> Result<TakenBytes, Failure> {
        let inner = &self.engine.inner;
        let began = inner.runtime.clock.monotonic();
        let new = self.engine.write_again(from, blob, to, self.spec_for(blob)).await?;
        Ok(TakenBytes::Blob(Pending::new(new, self.engine.clone(), to, began)))
    }

    /// A batch that commits only while the version and its bucket are as they were read.
    fn guarded_ledger(&self) -> Result<Ledger, Failure> {
        let Self { place, stored, .. } = *self;
        let mut ledger = self.ledger();
        ledger.bucket_unchanged(&stored.bucket)?;
        ledger.guard_unchanged(
            place.object_key(&stored.object, stored.is_head),
            Some(stored.revision),
        );
        Ok(ledger)
    }

    /// Sealing is each site's own matter, so it passes the fence of a standby.
    fn ledger(&self) -> Ledger {
        let ledger = Ledger::new(self.engine.now());
        if matches!(self.to, BodyDestination::Sealed) { ledger.past_fence() } else { ledger }
    }
}
