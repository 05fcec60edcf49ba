//! GetObjectAcl and PutObjectAcl. An object's owner and grants lie in its record; the face decides those of a new object.

use bucket_rules::ChangeKind;
use object_records::version::VersionName;
use tenancy::BucketRef;
use tenancy::action::{GetObjectAcl, PutObjectAcl};
use tenancy::policy::acl::{Acl, ObjectOwnership};
use types::AccountId;

use crate::engine::Engine;
use crate::error::{Failure, GetError};
use crate::metadata::proof::VersionProof;

pub(crate) const FEATURE: &str = "an object's ACL";

fn is_enforced(bucket: &BucketRef) -> bool {
    bucket.sharing.ownership == ObjectOwnership::BucketOwnerEnforced
}

/// The form of `acl` in a record: none if the object is private to the bucket's owner.
pub(crate) fn stored_form(acl: Option<Acl>, bucket: &BucketRef) -> Option<Acl> {
    acl.filter(|acl| *acl != Acl::private(bucket.owner))
}

impl Engine {
    /// The owner and the grants that are in force for a version, and its name if the bucket has had versioning.
    ///
    /// # Errors
    /// Those of a read of the version.
    pub async fn object_acl(
        &self,
        proof: impl Into<VersionProof<GetObjectAcl>>,
    ) -> Result<(Acl, Option<VersionName>), GetError> {
        let target = proof.into().into_target();
        let found = self.find_permitted(&target).await?;
        let (bucket, version) = (&target.object.bucket, found.shown_name());
        let stored = found.object.acl.filter(|_| !is_enforced(bucket));
        let mut acl = stored.unwrap_or_else(|| Acl::private(bucket.owner));
        acl.grants
            .retain(|grant| !(bucket.sharing.block.ignores_acls && grant.grantee.is_public()));
        Ok((acl, version))
    }

    /// Replaces the grants of a version with those that `acl_for` gives for its owner, and gives its name. The owner never changes.
    /// Under enforced ownership it accepts only the private ACL, and writes nothing.
    ///
    /// # Errors
    /// [`Failure::AccessDenied`] when `acl_for` gives no ACL of that owner, [`Failure::NotFinalized`], or those of a read of the version.
    pub async fn put_object_acl(
        &self,
        proof: impl Into<VersionProof<PutObjectAcl>>,
        acl_for: impl Fn(Option<AccountId>) -> Option<Acl>,
    ) -> Result<Option<VersionName>, GetError> {
        let target = proof.into().into_target();
        let bucket = &target.object.bucket;
        if is_enforced(bucket) {
            let name = self.find_permitted(&target).await?.shown_name();
            let is_same = acl_for(Some(bucket.owner)) == Some(Acl::private(bucket.owner));
            return if is_same { Ok(name) } else { Err(Failure::AccessDenied.into()) };
        }
        self.require_format_2(FEATURE).await?;
        let changed = self.update_object(&target, ChangeKind::AclChanged, |object| {
            let owner = object.acl.as_ref().map_or(Some(bucket.owner), |acl| acl.owner);
            let acl =
                acl_for(owner).filter(|acl| acl.owner == owner).ok_or(Failure::AccessDenied)?;
            object.acl = stored_form(Some(acl), bucket);
            Ok(())
        });
        Ok(changed.await?.shown_name())
    }
}
