//! Proofs for work that covers many objects or outlives its request, and for the server's own buckets.

use types::{AccountId, BucketName, ObjectKey};

use super::case::Question;
use super::{Gate, Refusal, Requester, Resource as _};
use crate::action::{Action, CreateBucket, OperatorAction};
use crate::policy::ObjectState;
use crate::{Authorized, BucketRef, NewBucket, ObjectRef, account, directory};

/// A bucket in which a service keeps its files. The service may do anything in it.
#[derive(Clone, Debug)]
pub struct InternalBucket(BucketRef);

impl InternalBucket {
    /// A proof for the bucket.
    pub fn bucket<A: Action<Resource = BucketRef>>(&self) -> Authorized<A> {
        Authorized::new(None, self.0.clone(), None)
    }

    /// A proof for one of its objects.
    pub fn object<A: Action<Resource = ObjectRef>>(&self, key: ObjectKey) -> Authorized<A> {
        Authorized::new(None, ObjectRef { bucket: self.0.clone(), key }, None)
    }
}

impl Gate {
    /// Refuses unless the requester may perform `A` on every key that begins with `prefix`, whatever its tags are.
    ///
    /// # Errors
    /// [`Refusal`].
    pub async fn require_all<A: Action<Resource = ObjectRef>>(
        &self,
        requester: Requester<'_>,
        bucket: BucketName,
        prefix: &str,
    ) -> Result<BucketRef, Refusal> {
        let (bucket, case) = BucketRef::resolve(self, requester.caller, bucket).await?;
        let arn = &format!("{}/{prefix}", bucket.arn(&case));
        let question = Question { action: A::NAME, arn, object: ObjectState::Irrelevant };
        case.require_under(self, requester, question, true).map(|()| bucket)
    }

    /// Lets the server do `A` to a bucket for its operator.
    ///
    /// # Errors
    /// The bucket is missing or cannot be looked up.
    pub async fn for_operator<A: OperatorAction>(
        &self,
        bucket: BucketName,
    ) -> Result<Authorized<A>, Refusal> {
        Ok(Authorized::new(None, self.own_settings(bucket).await?.into_resource(), None))
    }

    /// Lets the server create a bucket for a tenant: an operator's fork, or an internal one.
    ///
    /// # Errors
    /// The tenant cannot be looked up.
    #[runtime::boxed]
    pub async fn own_new_bucket(
        &self,
        name: BucketName,
        owner: AccountId,
    ) -> Result<Authorized<CreateBucket>, Refusal> {
        let tenant = account::find(self.kv.as_ref(), owner)
            .await?
            .map(|(it, _)| it.settings)
            .unwrap_or_default();
        Ok(Authorized::new(None, NewBucket { name, owner, tenant }, None))
    }

    /// The internal bucket of this name, if there is one.
    ///
    /// # Errors
    /// Those of the store.
    #[runtime::boxed]
    pub async fn internal_bucket(
        &self,
        name: BucketName,
    ) -> Result<Option<InternalBucket>, kv::KvError> {
        let found =
            directory::find(self.kv.as_ref(), &name).await?.filter(|(entry, _)| entry.is_internal);
        Ok(found.map(|(entry, directory_revision)| {
            let (id, owner, created_at, has_quota) =
                (entry.id, entry.owner, entry.created_at_ms, entry.has_quota);
            let sharing = Default::default();
            InternalBucket(BucketRef {
                name,
                id,
                owner,
                created_at,
                directory_revision,
                sharing,
                has_quota,
            })
        }))
    }
}
