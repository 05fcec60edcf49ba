//! The settings of tenants, buckets, tables and queues that the gate reads, and their way into a batch.

use std::collections::BTreeMap;

use events::QueueSettings;
use kv::Batch;
use objects::BucketSetup;
use tables::engine::TableAccessChange;
use tenancy::action::PutResourcePolicy;
use tenancy::action::events::SetQueueAttributes;
use tenancy::action::{CreateBucket, PutBucketPolicy};
use tenancy::identity::StoredPolicy;
use tenancy::policy::acl::{ObjectOwnership, PublicAccessBlock};
use tenancy::policy::{KeyValues, PolicyKind};
use tenancy::sharing::BucketAccess;
use tenancy::{Principal, QueueAddress, RequestContext};
use types::{BucketName, QueueName, TableName};

use crate::failure::{StepFailure, StepResult};
use crate::handles::SetupHandles;

/// The holder of such settings, within its tenant.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AccessTarget {
    Tenant,
    Bucket(BucketName),
    Table(TableName),
    Queue(QueueName),
}

/// One valid setting; `None` removes it.
#[derive(Clone, Debug)]
pub(crate) enum AccessSetting {
    /// The policy of a resource, or the limit of a tenant.
    Policy(Option<String>),
    Block(Option<PublicAccessBlock>),
    Ownership(Option<ObjectOwnership>),
    /// All tags of a table or a queue, which conditions can test.
    Tags(BTreeMap<String, String>),
}

/// All new settings of one target. `None` keeps the stored one.
#[derive(Clone, Debug, Default)]
pub(crate) struct AccessChange {
    pub(crate) policy: Option<Option<String>>,
    pub(crate) block: Option<Option<PublicAccessBlock>>,
    ownership: Option<Option<ObjectOwnership>>,
    tags: Option<BTreeMap<String, String>>,
}

/// An operator's changes in one tenant. They pass the gate, which refuses them on a standby and audits them.
pub(crate) struct AccessWriter<'a> {
    pub(crate) control: &'a SetupHandles,
    pub(crate) operator: Principal,
}

impl AccessChange {
    pub(crate) fn add(&mut self, setting: AccessSetting) {
        match setting {
            AccessSetting::Policy(text) => self.policy = Some(text),
            AccessSetting::Block(block) => self.block = Some(block),
            AccessSetting::Ownership(ownership) => self.ownership = Some(ownership),
            AccessSetting::Tags(tags) => self.tags = Some(tags),
        }
    }

    /// The policy with the present ids of its principals.
    async fn stored_policy(
        &self,
        control: &SetupHandles,
        kind: PolicyKind<'_>,
    ) -> StepResult<Option<Option<StoredPolicy>>> {
        Ok(match &self.policy {
            None => None,
            Some(None) => Some(None),
            Some(Some(text)) => {
                Some(Some(StoredPolicy::validate(&*control.kv, text, kind).await?.0))
            }
        })
    }

    fn apply(&self, policy: Option<Option<StoredPolicy>>, bucket: &mut BucketAccess) {
        if let Some(policy) = policy {
            bucket.policy = policy;
        }
        bucket.block = self.block.unwrap_or(bucket.block);
        bucket.ownership = self.ownership.unwrap_or(bucket.ownership);
    }
}

impl AccessWriter<'_> {
    fn context(&self) -> RequestContext {
        RequestContext::at(self.control.runtime.clock.now())
    }

    /// The bucket has its policy from its first moment.
    pub(crate) async fn create_bucket(
        &self,
        name: &BucketName,
        change: &AccessChange,
    ) -> StepResult<()> {
        let SetupHandles { gate, engine, .. } = self.control;
        let context = self.context();
        let proof = gate.authorize::<CreateBucket>(&self.operator, name.clone(), &context).await?;
        let policy = change.stored_policy(self.control, PolicyKind::Bucket(name)).await?;
        let mut access = BucketAccess::of_new_bucket(&proof.resource().tenant);
        change.apply(policy, &mut access);
        let setup = BucketSetup { access: Some(access), ..BucketSetup::default() };
        engine.create_bucket_with(proof, setup).await?;
        Ok(())
    }

    /// Adds the change of an existing resource to a batch that raises its tenant's identity revision.
    pub(crate) async fn stage(
        &self,
        batch: &mut Batch,
        target: &AccessTarget,
        change: &AccessChange,
    ) -> StepResult<()> {
        match target {
            // Its settings are in the record that the caller rewrites.
            AccessTarget::Tenant => Ok(()),
            AccessTarget::Bucket(name) => Box::pin(self.stage_bucket(batch, name, change)).await,
            AccessTarget::Table(name) => Box::pin(self.stage_table(batch, name, change)).await,
            AccessTarget::Queue(name) => Box::pin(self.stage_queue(batch, name, change)).await,
        }
    }

    async fn stage_bucket(
        &self,
        batch: &mut Batch,
        name: &BucketName,
        change: &AccessChange,
    ) -> StepResult<()> {
        let SetupHandles { gate, engine, .. } = self.control;
        let context = self.context();
        let proof =
            gate.authorize::<PutBucketPolicy>(&self.operator, name.clone(), &context).await?;
        let policy = change.stored_policy(self.control, PolicyKind::Bucket(name)).await?;
        let edit = |access: &mut BucketAccess| change.apply(policy.clone(), access);
        Ok(engine.stage_bucket_access(proof, batch, &edit).await?)
    }

    async fn stage_table(
        &self,
        batch: &mut Batch,
        name: &TableName,
        change: &AccessChange,
    ) -> StepResult<()> {
        let SetupHandles { gate, tables, .. } = self.control;
        let tables = tables.as_ref().ok_or_else(|| StepFailure::internal("there are no tables"))?;
        let context = self.context();
        let proof =
            gate.authorize::<PutResourcePolicy>(&self.operator, name.clone(), &context).await?;
        let policy = change.stored_policy(self.control, PolicyKind::Table).await?;
        let change = TableAccessChange { policy, tags: change.tags.clone() };
        Ok(tables.stage_access(proof, batch, change).await?)
    }

    async fn stage_queue(
        &self,
        batch: &mut Batch,
        name: &QueueName,
        change: &AccessChange,
    ) -> StepResult<()> {
        let SetupHandles { gate, events, .. } = self.control;
        let address = QueueAddress { owner: self.operator.account, name: name.clone() };
        let context = self.context();
        let keys = KeyValues::new();
        gate.authorize_queue::<SetQueueAttributes>(&self.operator, &context, keys, address.clone())
            .await?;
        let policy = match &change.policy {
            Some(Some(text)) => Some(events.validate_queue_policy(text).await?),
            _ => None,
        };
        let edit = |settings: &mut QueueSettings| {
            if change.policy.is_some() {
                settings.policy.clone_from(&policy);
            }
            if let Some(tags) = &change.tags {
                settings.tags.clone_from(tags);
            }
            Ok(())
        };
        Ok(events.stage_queue_change(&address, batch, &edit).await?)
    }
}
