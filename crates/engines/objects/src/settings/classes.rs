//! Storage classes: names that operators give to geometries and tiers, and that buckets and requests choose from.
//!
//! What its class asks for is written down with every blob and every upload, and holds there to the end, whatever becomes
//! of the class. So only new objects look a class up, and may do so in what was read a moment ago: a change holds in all
//! processes within seconds.
//!
//! Repair must know whether a blob has few shards because drives were offline or because its class asked for that. So
//! `BlobLocation::asked` stores the requested geometry. A blob without one wants the default geometry of the current
//! layout.
//!
//! Not here: cutting (crate `blobs`), and encoding again what was written with too few drives (`reencode`).

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use erasure::Geometry;
use kv::{Batch, Key, KvError, ReadFloor, Step, Versioned};
use object_records::bucket::{self, Bucket};
use object_records::class::{self, Class};
use object_records::{BlobSpec, Home, Kind, Record as _, Undecodable};
use parking_lot::Mutex;
use placement::DriveTier;
use tenancy::directory;
use types::{BucketId, BucketName, StorageClass};

use crate::engine::Engine;
use crate::error::{ClassError, Failure};
use crate::metadata::bucket_settings::require_writable;
use crate::metadata::commit::Committer;
use crate::metadata::scan;
use crate::model::{ClassEffect, ClassInfo};

/// How long what was read of classes and buckets is used again.
const FRESH: Duration = Duration::from_secs(2);
/// Buckets whose classes are remembered.
const BUCKETS_MAX: usize = 4096;

/// AWS's storage classes, which clients name without asking an operator, and their tiers. Until an operator makes such a
/// class, its objects have the geometry of `STANDARD`.
const FOREIGN: [(&str, DriveTier); 7] = [
    ("DEEP_ARCHIVE", DriveTier::Cold),
    ("GLACIER", DriveTier::Cold),
    ("GLACIER_IR", DriveTier::Cold),
    ("INTELLIGENT_TIERING", DriveTier::Hot),
    ("ONEZONE_IA", DriveTier::Warm),
    ("REDUCED_REDUNDANCY", DriveTier::Hot),
    ("STANDARD_IA", DriveTier::Warm),
];
/// The classes whose objects need a restore. Where they cannot be archives, their objects are stored as `STANDARD`, because
/// clients judge by the name and would not download them.
const ARCHIVES: [&str; 2] = ["DEEP_ARCHIVE", "GLACIER"];

/// What a new object is stored as.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Chosen {
    pub(crate) class: StorageClass,
    /// See [`object_records::BlobLocation::asked`].
    pub(crate) asked: BlobSpec,
}

/// All classes that have a record.
type Table = BTreeMap<StorageClass, Result<Class, Undecodable>>;

/// How old an answer about classes may be.
#[derive(Clone, Copy)]
pub(crate) enum Freshness {
    /// What this process has read within [`FRESH`], or else what a read from this floor finds. A request passes the floor of
    /// its gate, which spares a follower a round trip to the leader.
    Recent(ReadFloor),
    /// What the store has now.
    Newest,
}

impl Freshness {
    fn accepts(self, age: Duration) -> bool {
        matches!(self, Self::Recent(_)) && age < FRESH
    }

    fn floor(self) -> ReadFloor {
        match self {
            Self::Recent(floor) => floor,
            Self::Newest => ReadFloor::default(),
        }
    }
}

/// What this process has read of classes and buckets, and when, on the monotonic clock.
#[derive(Default)]
pub(crate) struct Classes {
    table: Mutex<Option<(Duration, Arc<Table>)>>,
    buckets: Mutex<HashMap<BucketId, (Duration, StorageClass)>>,
}

impl Engine {
    /// All storage classes, `STANDARD` first.
    ///
    /// # Errors
    /// As the metadata store has them.
    #[runtime::boxed]
    pub async fn storage_classes(&self) -> Result<Vec<ClassInfo>, Failure> {
        let usual = self.topology().geometry;
        let table = self.class_table(Freshness::Newest).await?;
        let mut all = vec![ClassInfo {
            name: StorageClass::STANDARD,
            geometry: usual,
            follows_drives: true,
            tier: DriveTier::Hot,
        }];
        for (name, class) in &*table {
            let class = class.as_ref().map_err(|error| *error)?;
            let Some(geometry) = class.geometry else { continue };
            let tier = self.spec_of(name, Some(class)).await?.tier;
            let info = ClassInfo { name: name.clone(), geometry, follows_drives: false, tier };
            match all.first_mut().filter(|first| first.name == *name) {
                Some(standard) => *standard = info,
                None => all.push(info),
            }
        }
        Ok(all)
    }

    /// AWS's classes and the operator's, other than `STANDARD`, from hot to cold.
    ///
    /// # Errors
    /// As the metadata store has them.
    #[runtime::boxed]
    pub async fn class_effects(&self) -> Result<Vec<ClassEffect>, Failure> {
        let table = self.class_table(Freshness::Newest).await?;
        let record_of = |name: &StorageClass| table.get(name)?.as_ref().ok();
        let foreign = FOREIGN.iter().filter_map(|(name, _)| StorageClass::new(name).ok());
        let own =
            table.keys().filter(|name| record_of(name).is_some_and(|it| it.geometry.is_some()));
        let mut names: BTreeSet<_> = foreign.chain(own.cloned()).collect();
        names.remove(&StorageClass::STANDARD);
        let layout = self.layout();
        let mut effects = Vec::new();
        for name in names {
            let tier = self.spec_of(&name, record_of(&name)).await?.tier;
            let has_drives = layout.active().any(|drive| drive.tier == tier);
            effects.push(ClassEffect {
                tier,
                has_drives,
                is_archive: self.is_archive(&name),
                name,
            });
        }
        effects.sort_by_key(|effect| (effect.is_archive, effect.tier as u8));
        Ok(effects)
    }

    /// Makes a storage class, or changes the geometry of its new objects, and their tier if one is given. Existing objects stay as they are.
    ///
    /// # Errors
    /// [`ClassError::TooFewDrives`] when there are fewer drives than shards; [`Failure::NotFinalized`] for a tier before format 2.
    #[runtime::boxed]
    pub async fn set_storage_class(
        &self,
        name: &StorageClass,
        geometry: Geometry,
        tier: Option<DriveTier>,
    ) -> Result<(), ClassError> {
        if tier.is_some() {
            self.require_format_2("the tier of a storage class").await?;
        }
        let is_archive = ARCHIVES.contains(&name.as_str()) && self.is_finalized().await?;
        let drives = self.topology().layout.room(|_| true);
        if geometry.total() > drives {
            return Err(ClassError::TooFewDrives { name: name.clone(), geometry, drives });
        }
        let key = class::key(name);
        let committer = Committer::new(self, key.clone());
        kv::transact(&self.inner.runtime, || async {
            let [found] = self.look([key.clone()]).await?;
            let mut class = decode(found.as_ref())?;
            (class.geometry, class.tier) = (Some(geometry), tier.or(class.tier));
            class.is_archive |= is_archive && found.is_none();
            if !class.geometries.contains(&geometry) {
                class.geometries.push(geometry);
            }
            Ok(self.put_class(&committer, &key, found, &class).await?.then_some(()))
        })
        .await
    }

    /// Removes a storage class: no new object can have it. Those that there are keep it. `STANDARD` follows the number of
    /// drives again.
    ///
    /// # Errors
    /// [`ClassError::InUse`] while it is the class of a bucket; [`Failure::NoSuchClass`].
    #[runtime::boxed]
    pub async fn remove_storage_class(&self, name: &StorageClass) -> Result<(), ClassError> {
        let key = class::key(name);
        let committer = Committer::new(self, key.clone());
        kv::transact(&self.inner.runtime, || async {
            let [found] = self.look([key.clone()]).await?;
            let class = decode(found.as_ref())?;
            match class.geometry {
                None if *name == StorageClass::STANDARD => return Ok(Some(())),
                None => return Err(Failure::NoSuchClass(name.clone()).into()),
                Some(_) => {}
            }
            // After the record was read: a bucket that takes the class later changes that.
            if *name != StorageClass::STANDARD
                && let Some(bucket) = self.bucket_of_class(name).await?
            {
                return Err(ClassError::InUse { name: name.clone(), bucket });
            }
            let class = Class { geometry: None, tier: None, ..class };
            Ok(self.put_class(&committer, &key, found, &class).await?.then_some(()))
        })
        .await
    }

    /// Changes which storage class the objects of a bucket have whose requests name none. For operators: no tenant is asked.
    ///
    /// # Errors
    /// [`Failure::NoSuchClass`], [`Failure::NoSuchBucket`].
    #[runtime::boxed]
    pub async fn set_bucket_class(
        &self,
        bucket: &BucketName,
        name: &StorageClass,
    ) -> Result<(), ClassError> {
        let found = directory::find(self.inner.kv.as_ref(), bucket).await.map_err(Failure::from)?;
        let (entry, _) = found.ok_or(Failure::NoSuchBucket)?;
        let (key, class_key) = (bucket::key(Home::of(entry.id)), class::key(name));
        let committer = Committer::new(self, key.clone());
        kv::transact(&self.inner.runtime, || async {
            let [found, class] = self.look([key.clone(), class_key.clone()]).await?;
            let found = found.ok_or(Failure::NoSuchBucket)?;
            let mut batch = Batch::default();
            if *name != StorageClass::STANDARD {
                let is_there = decode(class.as_ref())?.geometry.is_some();
                let class = class.filter(|_| is_there);
                let class = class.ok_or_else(|| Failure::NoSuchClass(name.clone()))?;
                // Put as it was: whoever is about to remove it has to look at the buckets again.
                batch.unchanged(class_key.clone(), Some(class.revision));
                batch.put(class_key.clone(), class.value);
            }
            let record = Bucket::decode(&found.value).map_err(Failure::from)?;
            require_writable(&record.flags)?;
            let record = Bucket { class: name.clone(), ..record };
            batch.unchanged(key.clone(), Some(found.revision)).put(key.clone(), record.encode());
            if !committer.commit(batch).await?.is_committed() {
                return Ok(None);
            }
            self.inner.classes.buckets.lock().remove(&entry.id);
            Ok(Some(()))
        })
        .await
    }

    /// The demands of `STANDARD` and of each class with a geometry, as this process last read them.
    pub(crate) fn class_specs(&self) -> BTreeMap<StorageClass, BlobSpec> {
        let mut specs = BTreeMap::from([(StorageClass::STANDARD, BlobSpec::default())]);
        let table = self.inner.classes.table.lock();
        for (name, class) in table.iter().flat_map(|(_, table)| table.iter()) {
            if let Ok(Class { geometry: geometry @ Some(_), tier, .. }) = class {
                let tier = tier.or_else(|| foreign_tier(name)).unwrap_or_default();
                specs.insert(name.clone(), BlobSpec { geometry: *geometry, tier });
            }
        }
        specs
    }

    /// How new objects are cut whose bucket and request name no class. As far as this process knows.
    pub fn standard_geometry(&self) -> Geometry {
        let table = self.inner.classes.table.lock();
        let table = table.iter().map(|(_, table)| table);
        let standard = table.filter_map(|table| table.get(&StorageClass::STANDARD)).next();
        let geometry = standard.and_then(|class| class.as_ref().ok()?.geometry);
        self.topology().wanted(BlobSpec { geometry, ..BlobSpec::default() })
    }

    /// The smallest kind of domain that the cluster should survive and that objects of `geometry` do not.
    pub fn fatal_domain(&self, geometry: Geometry) -> Option<placement::DomainKind> {
        let topology = self.topology();
        topology.fatal_domain(
            topology.wanted(BlobSpec { geometry: Some(geometry), ..BlobSpec::default() }),
        )
    }

    /// Whether the objects of this class need a restore. Reads nothing.
    pub(crate) fn is_archive(&self, class: &StorageClass) -> bool {
        ARCHIVES.contains(&class.as_str()) && {
            let table = self.inner.classes.table.lock();
            let record = table.as_ref().and_then(|(_, table)| table.get(class)?.as_ref().ok());
            record.map_or(self.inner.format.is_2(), |record| record.is_archive)
        }
    }

    /// The geometry and the tier of a class with this record. Before format 2 every class is hot.
    async fn spec_of(
        &self,
        class: &StorageClass,
        record: Option<&Class>,
    ) -> Result<BlobSpec, Failure> {
        let tier = record.and_then(|record| record.tier).or_else(|| foreign_tier(class));
        let tier = match tier {
            Some(tier) if self.has_format_2().await? => tier,
            _ => DriveTier::Hot,
        };
        Ok(BlobSpec { geometry: record.and_then(|record| record.geometry), tier })
    }

    /// As [`Self::has_format_2`], but never stale.
    async fn is_finalized(&self) -> Result<bool, Failure> {
        match self.require_format_2("an archive").await {
            Err(Failure::NotFinalized(_)) => Ok(false),
            other => other.map(|()| true),
        }
    }

    /// What a new object in the bucket is stored as, whose request has `named` a class or none.
    ///
    /// # Errors
    /// [`Failure::NoSuchClass`], [`Failure::NoSuchBucket`], and as the metadata store has them.
    pub(crate) async fn choose_class(
        &self,
        home: Home,
        named: Option<StorageClass>,
    ) -> Result<Chosen, Failure> {
        self.choose_class_from(home, named, ReadFloor::default()).await
    }

    /// As [`Self::choose_class`], for a request that has a floor.
    pub(crate) async fn choose_class_from(
        &self,
        home: Home,
        named: Option<StorageClass>,
        floor: ReadFloor,
    ) -> Result<Chosen, Failure> {
        // What was made a moment ago may not be known here yet.
        for freshness in [Freshness::Recent(floor), Freshness::Newest] {
            let table = self.class_table(freshness).await?;
            let class = match &named {
                Some(name) => name.clone(),
                // The usual case, which costs nothing: no bucket can have another class.
                None if table.is_empty() => StorageClass::STANDARD,
                None => self.class_of_bucket(home, freshness).await?,
            };
            let record = record_of(&table, &class)?;
            let is_made = record.is_some_and(|record| record.geometry.is_some());
            if !is_made && class != StorageClass::STANDARD && foreign_tier(&class).is_none() {
                continue;
            }
            let standard = record_of(&table, &StorageClass::STANDARD)?;
            if !is_made
                && ARCHIVES.contains(&class.as_str())
                && !(record.is_none_or(|record| record.is_archive) && self.is_finalized().await?)
            {
                let asked = self.spec_of(&StorageClass::STANDARD, standard).await?;
                return Ok(Chosen { class: StorageClass::STANDARD, asked });
            }
            let mut asked = self.spec_of(&class, record).await?;
            asked.geometry = asked.geometry.or(standard.and_then(|standard| standard.geometry));
            return Ok(Chosen { class, asked });
        }
        // A bucket's class is always there: it was changed, and the former one removed, between the two looks.
        Err(named.map_or(Failure::Contended, Failure::NoSuchClass))
    }

    /// All classes.
    pub(crate) async fn class_table(&self, freshness: Freshness) -> Result<Arc<Table>, KvError> {
        let (classes, now) = (&self.inner.classes, self.inner.runtime.clock.monotonic());
        if let Some((read, table)) = &*classes.table.lock()
            && freshness.accepts(now.saturating_sub(*read))
        {
            return Ok(table.clone());
        }
        let read =
            kv::read_snapshot_from(&*self.inner.kv, freshness.floor(), |reader| async move {
                let mut table = Table::new();
                let mut visit = |key: &[u8], value: &[u8], _| {
                    if let Some(name) = class::parse_key(key) {
                        table.insert(name, Class::decode(value));
                    }
                    Step::Next
                };
                reader.visit(&class::range(), &mut visit).await.map(|()| table)
            });
        let table = Arc::new(read.await?);
        *classes.table.lock() = Some((now, table.clone()));
        Ok(table)
    }

    async fn class_of_bucket(
        &self,
        home: Home,
        freshness: Freshness,
    ) -> Result<StorageClass, Failure> {
        let (buckets, now) = (&self.inner.classes.buckets, self.inner.runtime.clock.monotonic());
        if let Some((read, class)) = buckets.lock().get(&home.bucket())
            && freshness.accepts(now.saturating_sub(*read))
        {
            return Ok(class.clone());
        }
        let [found] = self.look_from([bucket::key(home)], freshness.floor()).await?;
        let class = Bucket::decode(&found.ok_or(Failure::NoSuchBucket)?.value)?.class;
        let mut buckets = buckets.lock();
        if buckets.len() >= BUCKETS_MAX {
            buckets.clear();
        }
        buckets.insert(home.bucket(), (now, class.clone()));
        Ok(class)
    }

    /// A bucket that has this class, if there is one.
    async fn bucket_of_class(&self, name: &StorageClass) -> Result<Option<BucketName>, Failure> {
        let mut first = None;
        let mut visit = |_, _: &[u8], value: &[u8], _| match Bucket::decode(value) {
            Ok(bucket) if bucket.class == *name => {
                first = Some(bucket.name);
                ControlFlow::Break(())
            }
            _ => ControlFlow::Continue(()),
        };
        scan::visit(self.inner.kv.as_ref(), &[Kind::Bucket], &mut visit).await?;
        Ok(first)
    }

    /// Puts `class` in the place of what was `found`. Whether nobody else was faster.
    async fn put_class(
        &self,
        committer: &Committer<'_>,
        key: &Key,
        found: Option<Versioned>,
        class: &Class,
    ) -> Result<bool, Failure> {
        let mut batch = Batch::default();
        batch.unchanged(key.clone(), found.map(|found| found.revision));
        batch.put(key.clone(), class.encode());
        let is_done = committer.commit(batch).await?.is_committed();
        // It holds here at once; if that fails, as soon as in other processes.
        if is_done && let Err(error) = self.class_table(Freshness::Newest).await {
            tracing::debug!(%error, "the storage classes are read again later");
        }
        Ok(is_done)
    }
}

fn record_of<'a>(table: &'a Table, class: &StorageClass) -> Result<Option<&'a Class>, Undecodable> {
    table.get(class).map(|found| found.as_ref().map_err(|error| *error)).transpose()
}

fn foreign_tier(class: &StorageClass) -> Option<DriveTier> {
    FOREIGN.iter().find(|(name, _)| *name == class.as_str()).map(|(_, tier)| *tier)
}

fn decode(found: Option<&Versioned>) -> Result<Class, Failure> {
    Ok(found.map(|found| Class::decode(&found.value)).transpose()?.unwrap_or_default())
}
