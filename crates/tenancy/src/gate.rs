//! The gate finds a resource, asks [`decide`], and makes the proof. Nothing else makes proofs.

use std::sync::Arc;

use kv::{Kv, KvError};
use types::{AccountId, BucketName, ErrorKind, ObjectKey};

use crate::account::{self, Tenant};
use crate::action::Action;
use crate::decision::{AccessRequest, Decision, ResourceName, decide};
use crate::{Authorized, BucketRef, ObjectRef, Principal, RequestContext, Resource};

/// Why the gate said no.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    /// There is no bucket of that name.
    #[error("the bucket does not exist")]
    NoSuchBucket,
    /// The principal may not do this to this resource.
    #[error("access denied")]
    AccessDenied,
    /// The gate could not find out, and so denies.
    #[error(transparent)]
    Kv(#[from] KvError),
}

impl Refusal {
    /// What the caller must do.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NoSuchBucket => ErrorKind::NotFound,
            Self::AccessDenied => ErrorKind::Denied,
            Self::Kv(error) => error.kind(),
        }
    }
}

/// Authorizes every action on an account, a bucket, an object or a table.
#[derive(Clone)]
pub struct Gate {
    kv: Arc<dyn Kv>,
}

impl Gate {
    /// Over the records of `kv`.
    pub fn new(kv: Arc<dyn Kv>) -> Self {
        Self { kv }
    }

    /// Finds the resource and decides whether `caller` may perform `A` on it. The action's [`Resource`] says what names one: an account's
    /// id, a bucket's name, a bucket's name with a key, or a table's name.
    ///
    /// # Errors
    /// [`Refusal`].
    pub async fn authorize<A: Action>(
        &self,
        caller: &Principal,
        resource: <A::Resource as Resource>::Name,
        context: &RequestContext,
    ) -> Result<Authorized<A>, Refusal> {
        let resource = A::Resource::resolve(self.kv.as_ref(), caller, resource).await?;
        prove(caller, resource, context)
    }

    /// Looks the bucket up once and gives one answer for each key, in order.
    ///
    /// # Errors
    /// The bucket is missing or cannot be looked up, or the caller may perform `A` on none of its objects.
    pub async fn authorize_each<A: Action<Resource = ObjectRef>>(
        &self,
        caller: &Principal,
        bucket: BucketName,
        keys: impl IntoIterator<Item = ObjectKey>,
        context: &RequestContext,
    ) -> Result<Vec<Result<Authorized<A>, Refusal>>, Refusal> {
        let bucket = BucketRef::resolve(self.kv.as_ref(), caller, bucket).await?;
        check::<A>(caller, (bucket.owner, ResourceName::SomeObject(&bucket.name)), context)?;
        let answer = |key| prove(caller, ObjectRef { bucket: bucket.clone(), key }, context);
        Ok(keys.into_iter().map(answer).collect())
    }

    /// Whether a principal acts for this tenant.
    ///
    /// # Errors
    /// [`Refusal::AccessDenied`] when it does not, or there is none.
    pub async fn is_tenant(&self, principal: &Principal, tenant: &Tenant) -> Result<(), Refusal> {
        let account = match tenant {
            Tenant::Number(number) => Some(*number),
            Tenant::Name(name) => account::named(self.kv.as_ref(), name).await?,
        };
        if account == Some(principal.account) { Ok(()) } else { Err(Refusal::AccessDenied) }
    }
}

fn prove<A: Action>(
    caller: &Principal,
    resource: A::Resource,
    context: &RequestContext,
) -> Result<Authorized<A>, Refusal> {
    check::<A>(caller, resource.describe(), context)?;
    Ok(Authorized::new(caller.clone(), resource))
}

fn check<A: Action>(
    caller: &Principal,
    (owner, resource): (AccountId, ResourceName<'_>),
    context: &RequestContext,
) -> Result<(), Refusal> {
    match decide(&AccessRequest { caller, action: A::NAME, owner, resource, context }) {
        Decision::Allow => Ok(()),
        Decision::Deny => Err(Refusal::AccessDenied),
    }
}
