//! Operations on storage classes.

use erasure::InvalidGeometry;
use objects::{ClassError, Engine, Failure};
use placement::{DomainKind, DriveTier};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use types::{BucketName, ErrorKind, InvalidName, StorageClass};

use crate::handles::Control;
use crate::operation::{Operation, OperationError, Progress};

/// Lists the storage classes and their geometries and tiers.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ListClasses;

/// Creates a storage class, or changes the geometry and the tier of its new objects.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SetClass {
    /// The class's name, as requests give it in `x-amz-storage-class`.
    pub name: String,
    /// Data and parity shards, such as `4+2`.
    pub geometry: String,
    /// The drives for its objects: `hot`, `warm` or `cold`. Without it the class keeps its tier.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub tier: Option<DriveTier>,
}

/// Removes a storage class; its objects are unchanged. Refused while a bucket uses the class.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RemoveClass {
    /// The class's name.
    pub name: String,
}

/// Chooses the storage class for a bucket's new objects whose requests name none.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SetBucketClass {
    /// The bucket's name.
    pub bucket: String,
    /// The class's name.
    pub class: String,
}

/// A storage class.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ClassInfo {
    /// The name that requests give in `x-amz-storage-class`.
    pub name: String,
    /// Data and parity shards of new objects, such as `4+2`.
    pub geometry: String,
    /// Whether the geometry follows the number of drives.
    pub follows_drives: bool,
    /// The drives for its new objects: `hot`, `warm` or `cold`.
    #[serde(default)]
    #[schemars(with = "String")]
    pub tier: DriveTier,
    /// A warning if its objects do not survive the loss of a drive, machine or zone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
}

/// A bucket's default storage class.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct BucketClass {
    /// The bucket's name.
    pub bucket: String,
    /// The class's name.
    pub class: String,
}

/// An operation on storage classes failed.
#[derive(Debug, thiserror::Error)]
pub enum ClassesError {
    /// The name of the class or the bucket is malformed.
    #[error(transparent)]
    Name(#[from] InvalidName),
    /// The geometry is malformed.
    #[error(transparent)]
    Geometry(#[from] InvalidGeometry),
    /// The class to remove does not exist.
    #[error("there is no storage class {0}")]
    Unknown(StorageClass),
    /// The engine refused or failed.
    #[error(transparent)]
    Engine(#[from] ClassError),
}

impl OperationError for ClassesError {
    fn kind(&self) -> ErrorKind {
        match self {
            Self::Name(_) | Self::Geometry(_) | Self::Engine(ClassError::TooFewDrives { .. }) => {
                ErrorKind::Invalid
            }
            Self::Unknown(_) => ErrorKind::NotFound,
            Self::Engine(ClassError::InUse { .. }) => ErrorKind::Conflict,
            Self::Engine(ClassError::Failure(failure)) => failure.kind(),
        }
    }
}

impl Operation for ListClasses {
    const NAME: &'static str = "classes";
    type Reply = Vec<ClassInfo>;
    type Error = ClassesError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        list(control).await
    }
}

impl Operation for SetClass {
    const NAME: &'static str = "set_class";
    const PATH_FIELD: &'static str = "name";
    type Reply = Vec<ClassInfo>;
    type Error = ClassesError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let (name, geometry) = (StorageClass::new(&self.name)?, self.geometry.parse()?);
        control.engine.set_storage_class(&name, geometry, self.tier).await?;
        list(control).await
    }
}

impl Operation for RemoveClass {
    const NAME: &'static str = "remove_class";
    const PATH_FIELD: &'static str = "name";
    type Reply = Vec<ClassInfo>;
    type Error = ClassesError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        match control.engine.remove_storage_class(&StorageClass::new(&self.name)?).await {
            Ok(()) => list(control).await,
            Err(ClassError::Failure(Failure::NoSuchClass(name))) => {
                Err(ClassesError::Unknown(name))
            }
            Err(error) => Err(error.into()),
        }
    }
}

impl Operation for SetBucketClass {
    const NAME: &'static str = "set_bucket_class";
    const PATH_FIELD: &'static str = "bucket";
    type Reply = BucketClass;
    type Error = ClassesError;

    async fn run(self, control: &Control, _: &Progress) -> Result<Self::Reply, Self::Error> {
        let (class, bucket) = (StorageClass::new(&self.class)?, BucketName::new(&self.bucket)?);
        control.engine.set_bucket_class(&bucket, &class).await?;
        Ok(BucketClass { bucket: self.bucket, class: self.class })
    }
}

/// Warns of a chosen geometry that does not survive what the default one does.
pub(crate) fn geometry_warning(engine: &Engine, class: &objects::ClassInfo) -> Option<String> {
    let (objects::ClassInfo { name, geometry, .. }, default) = (class, engine.geometry());
    let domain = match engine.fatal_domain(*geometry) {
        _ if class.follows_drives => return None,
        _ if geometry.parity() == 0 && default.parity() > 0 => "drive",
        Some(DomainKind::Machine) => "machine",
        Some(DomainKind::Zone) => "zone",
        None => return None,
    };
    Some(format!(
        "objects of class {name} ({geometry}) do not survive the loss of one {domain}: new ones do after \
         `undercroft class set {name} {default}`"
    ))
}

async fn list(control: &Control) -> Result<Vec<ClassInfo>, ClassesError> {
    let classes = control.engine.storage_classes().await.map_err(ClassError::from)?;
    let classes = classes.into_iter().map(|class| ClassInfo {
        name: class.name.to_string(),
        geometry: class.geometry.to_string(),
        follows_drives: class.follows_drives,
        tier: class.tier,
        note: geometry_warning(&control.engine, &class),
    });
    Ok(classes.collect())
}

#[cfg(test)]
mod tests {
    use kv::KvError;

    use super::*;

    #[test]
    fn a_class_in_use_is_a_conflict_and_absent_metadata_is_unavailable() {
        let bucket = BucketName::new("photos").expect("a name");
        let in_use = ClassError::InUse { name: StorageClass::STANDARD, bucket };
        assert_eq!(ClassesError::from(in_use).kind(), ErrorKind::Conflict);
        let away = ClassError::from(Failure::from(KvError::Unavailable("no leader".into())));
        assert_eq!(ClassesError::from(away).kind(), ErrorKind::Unavailable);
    }
}
