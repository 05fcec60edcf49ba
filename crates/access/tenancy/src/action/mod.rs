//! The actions that can be authorised, under AWS's names: one file a service.

pub mod ce;
mod dynamodb;
pub mod events;
pub mod iam;
mod s3;
pub mod sts;

pub use dynamodb::*;
pub use s3::*;

use crate::{BucketRef, ObjectRef};

/// Something that a caller can ask to do.
pub trait Action: Send + Sync + 'static {
    /// Its target. The gate authorises an action whose target is a [`crate::Resource`].
    type Resource: Send + Sync + std::fmt::Debug;
    /// Whether the stored object takes part in the decision.
    type Depends: Dependence;
    /// Its name in policies and audit records.
    const NAME: &'static str;
    /// Whether only the primary of a pair of sites may perform it.
    const EFFECT: Effect;
}

/// What an action does to a tenant's data and settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It changes nothing, so every site serves it.
    Read,
    /// It may change something, or it needs a worker that runs only on a primary.
    Write,
}

/// An action on an object that a request may direct at a named version.
pub trait VersionedAction: Action<Resource = ObjectRef> {
    /// The action that such a request needs.
    type OnVersion: Action<Resource = ObjectRef, Depends = Self::Depends>;
}

/// [`Unconditional`] or [`OnRevision`].
pub trait Dependence {
    /// Whether the tags and the ACL of the stored object can change the decision.
    const READS_OBJECT: bool;
}

/// The gate decides the action alone.
#[derive(Debug)]
pub enum Unconditional {}

impl Dependence for Unconditional {
    const READS_OBJECT: bool = false;
}

/// The engine completes the decision on the revision that it serves or guards.
#[derive(Debug)]
pub enum OnRevision {}

impl Dependence for OnRevision {
    const READS_OBJECT: bool = true;
}

/// The server's own read of a bucket's settings. No policy names it; see [`crate::Gate::own_settings`].
#[derive(Debug)]
pub enum ReadOwnSettings {}

impl Action for ReadOwnSettings {
    type Resource = BucketRef;
    type Depends = Unconditional;
    const NAME: &'static str = "undercroft:ReadOwnSettings";
    const EFFECT: Effect = Effect::Read;
}

/// The server's replication of a bucket to a target that an operator has named. See [`crate::Gate::own_replication`].
#[derive(Debug)]
pub enum ReplicateOwnBucket {}

impl Action for ReplicateOwnBucket {
    type Resource = BucketRef;
    type Depends = Unconditional;
    const NAME: &'static str = "undercroft:ReplicateOwnBucket";
    const EFFECT: Effect = Effect::Write;
}

/// A read of every version in a bucket. No policy names it; see [`crate::Gate::authorize_fork`].
#[derive(Debug)]
pub enum ReadAllVersions {}

impl Action for ReadAllVersions {
    type Resource = BucketRef;
    type Depends = Unconditional;
    const NAME: &'static str = "undercroft:ReadAllVersions";
    const EFFECT: Effect = Effect::Read;
}

/// An action that the server performs on any bucket for its operator. See [`crate::Gate::for_operator`].
pub trait OperatorAction: Action<Resource = BucketRef> {}

impl OperatorAction for CreateBucketSnapshot {}
impl OperatorAction for DeleteBucketSnapshot {}
impl OperatorAction for ListBucketSnapshots {}
impl OperatorAction for ReadAllVersions {}

/// The server's own read of a table's record. No policy names it; see [`crate::TableCase::own_schema`].
#[derive(Debug)]
pub enum ReadTableSchema {}

impl Action for ReadTableSchema {
    type Resource = crate::TableRef;
    type Depends = Unconditional;
    const NAME: &'static str = "undercroft:ReadTableSchema";
    const EFFECT: Effect = Effect::Read;
}

/// An action of the catalogue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KnownAction {
    /// Its name.
    pub name: &'static str,
    /// See [`Dependence::READS_OBJECT`].
    pub reads_object: bool,
    /// See [`Action::EFFECT`].
    pub effect: Effect,
}

/// Every action that this server authorises.
pub fn all() -> impl Iterator<Item = KnownAction> {
    let (iam, sts, events) = (iam::IAM_ACTIONS, sts::STS_ACTIONS, events::EVENT_ACTIONS);
    [S3_ACTIONS, DYNAMODB_ACTIONS, iam, sts, ce::CE_ACTIONS, events].into_iter().flatten().copied()
}

/// The action of this name, without regard to case.
pub fn find(name: &str) -> Option<KnownAction> {
    all().find(|action| action.name.eq_ignore_ascii_case(name))
}

/// Defines the actions of a service, and their list. Each names its [`Effect`]. `on OnRevision` marks those that depend on the stored object.
macro_rules! actions {
    (@depends) => { super::Unconditional };
    (@depends $depends:ident) => { super::$depends };
    ($list:ident; $($(#[$doc:meta])* $name:ident: $resource:ty = $text:literal, $effect:ident $(on $depends:ident)?;)*) => {
        $(
            $(#[$doc])*
            #[derive(Debug)]
            pub enum $name {}

            impl super::Action for $name {
                type Resource = $resource;
                type Depends = actions!(@depends $($depends)?);
                const NAME: &'static str = $text;
                const EFFECT: super::Effect = super::Effect::$effect;
            }
        )*

        pub(super) const $list: &[super::KnownAction] = &[$(super::KnownAction {
            name: $text,
            reads_object: <<$name as super::Action>::Depends as super::Dependence>::READS_OBJECT,
            effect: super::Effect::$effect,
        }),*];
    };
}
use actions;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sts_and_the_verbs_that_read_pass_a_standby() {
        let verbs =
            ["Get", "BatchGet", "List", "Describe", "Query", "Scan", "PartiQLSelect", "Simulate"];
        for action in all() {
            let (service, operation) = action.name.split_once(':').expect("a service");
            let is_read = verbs.iter().any(|verb| operation.starts_with(verb));
            let is_read = service == "sts" || (is_read && !operation.starts_with("Listen"));
            assert_eq!(action.effect == Effect::Read, is_read, "{}", action.name);
        }
    }
}
