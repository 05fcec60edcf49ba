//! Plans buckets and their settings.

pub(crate) mod documents;
mod stored;
mod substitute;

use std::collections::BTreeMap;

use api_s3::BucketSetting;
use bucket_keys::KeyName;
use bucket_rules::{EventTarget, NotificationRules};
use http::Method;
use iam::reconcile::is_same_policy;
use serde_json::{Map, Value, json};
use setup_file::{AwsDocument, BucketSetup, FieldPath};
use tenancy::directory;
use tenancy::metering::{Quota, RateLimit};
use tenancy::policy::PolicyKind;
use tenancy::policy::acl::{ObjectOwnership, PublicAccessBlock};
use types::{BucketName, ErrorKind};

use self::documents::{
    ENCRYPTION, MINIMUM_HEADER, MINIMUM_MEMBER, NOTIFICATION, OBJECT_LOCK, OWNERSHIP,
    PUBLIC_ACCESS_BLOCK, SettingKind, SettingRemoval, VERSIONING,
};
use self::stored::StoredBucket;
pub(crate) use self::stored::export;
use crate::access::{AccessSetting, AccessTarget};
use crate::faces::FaceRequest;
use crate::failure::{StepFailure, StepResult};
use crate::plan::{FileTenant, PlanSubject, SetupPlanner, StepAction, StepPhase};
use crate::queues::{POLICY, QueuePolicies, admits_events};
use crate::tenants::{block_document, limits_of};

/// One bucket of the file.
struct FileBucket<'a> {
    subject: PlanSubject<'a>,
    path: FieldPath,
    name: BucketName,
    setup: &'a BucketSetup,
    stored: StoredBucket,
    /// The documents of the file, by the name of their field.
    wanted: BTreeMap<&'static str, AwsDocument>,
}

/// Whether the documents of a setting hold ARNs. The others are tenants' text, and have no placeholders.
fn names_accounts(kind: &SettingKind) -> bool {
    [NOTIFICATION.field, ENCRYPTION.field].contains(&kind.field)
}

fn has_object_lock(documents: &BTreeMap<&'static str, AwsDocument>) -> bool {
    documents.get(OBJECT_LOCK.field).is_some_and(|it| !it.is_empty())
}

fn block_in(document: Option<&AwsDocument>) -> PublicAccessBlock {
    match document.map(|it| PUBLIC_ACCESS_BLOCK.read(it)) {
        Some(Ok(Some(BucketSetting::PublicAccessBlock(block)))) => block,
        _ => PublicAccessBlock::default(),
    }
}

fn object(value: Value) -> AwsDocument {
    if let Value::Object(members) = value { members } else { Map::new() }
}

/// The settings with which the face creates a bucket of this tenant.
fn of_new_bucket(tenant: &FileTenant<'_>) -> StoredBucket {
    let mut bucket = StoredBucket::default();
    if !tenant.settings.uses_acls {
        let enforced = json!({ "Rules": [{ "ObjectOwnership": "BucketOwnerEnforced" }] });
        bucket.documents.insert(OWNERSHIP.field, object(enforced));
        bucket.documents.insert(PUBLIC_ACCESS_BLOCK.field, block_document(PublicAccessBlock::ALL));
    }
    bucket
}

/// The setting of this kind, if the gate reads it.
fn access_setting(kind: &SettingKind, wanted: Option<&BucketSetting>) -> Option<AccessSetting> {
    match wanted {
        Some(BucketSetting::PublicAccessBlock(block)) => Some(AccessSetting::Block(Some(*block))),
        Some(BucketSetting::Ownership(ownership)) => {
            Some(AccessSetting::Ownership(Some(*ownership)))
        }
        None if kind.field == PUBLIC_ACCESS_BLOCK.field => Some(AccessSetting::Block(None)),
        None if kind.field == OWNERSHIP.field => Some(AccessSetting::Ownership(None)),
        _ => None,
    }
}

impl FileBucket<'_> {
    fn target(&self) -> AccessTarget {
        AccessTarget::Bucket(self.name.clone())
    }

    /// The bucket's own public access block after the run.
    fn block(&self) -> PublicAccessBlock {
        let field = PUBLIC_ACCESS_BLOCK.field;
        block_in(self.wanted.get(field).or(self.stored.documents.get(field)))
    }

    /// The stored notification, unless the run changes or removes it.
    fn staying_notification(&self, prunes: bool) -> Option<&AwsDocument> {
        let stored = self.stored.documents.get(NOTIFICATION.field)?;
        let is_same = |wanted: &AwsDocument| NOTIFICATION.read(wanted) == NOTIFICATION.read(stored);
        self.wanted.get(NOTIFICATION.field).map_or(!prunes, is_same).then_some(stored)
    }

    fn put(&self, kind: &SettingKind, document: &AwsDocument) -> StepResult<StepAction> {
        let xml = kind.to_xml(document).map_err(StepFailure::internal)?;
        let minimum = document.get(MINIMUM_MEMBER).and_then(Value::as_str);
        let minimum = minimum.filter(|_| kind.field == documents::LIFECYCLE.field);
        let request = FaceRequest::bucket(Method::PUT, &self.name, Some(kind.parameter));
        Ok(StepAction::Send(request.header(MINIMUM_HEADER, minimum).body(xml.to_string())))
    }

    fn delete(&self, parameter: &str) -> StepAction {
        StepAction::Send(FaceRequest::bucket(Method::DELETE, &self.name, Some(parameter)))
    }
}

impl SetupPlanner<'_> {
    /// The setting of the holder at `path`; `None` for an empty document, and after a fault.
    pub(crate) fn read_setting(
        &mut self,
        path: &FieldPath,
        kind: &SettingKind,
        document: &AwsDocument,
    ) -> Option<BucketSetting> {
        self.accept(&path.join(kind.field), kind.read(document)).flatten()
    }

    pub(crate) async fn buckets(
        &mut self,
        tenant: &FileTenant<'_>,
        queues: &QueuePolicies,
    ) -> StepResult<()> {
        for (name, setup) in &tenant.setup.buckets {
            let Some(bucket) = Box::pin(self.find_bucket(tenant, name, setup)).await? else {
                continue;
            };
            if !bucket.subject.exists {
                let action = StepAction::CreateBucket(bucket.name.clone());
                self.add(StepPhase::Buckets, &bucket.subject, "", action);
            }
            for kind in documents::ALL {
                Box::pin(self.bucket_setting(&bucket, kind, queues)).await?;
            }
            Box::pin(self.bucket_policy(&bucket)).await?;
            self.bucket_quota(&bucket);
            if let Some(notification) = bucket.staying_notification(self.terms.prunes) {
                self.check_events(tenant, &bucket.name, notification, queues);
            }
        }
        self.undeclared_buckets(tenant, queues).await
    }

    async fn undeclared_buckets(
        &mut self,
        tenant: &FileTenant<'_>,
        queues: &QueuePolicies,
    ) -> StepResult<()> {
        let account = tenant.account();
        let has_new_policy = self.new_queue_policies.iter().any(|(owner, _)| *owner == account);
        if !self.terms.prunes && !has_new_policy {
            return Ok(());
        }
        let mut names = stored::names(self.control, account).await?;
        names.retain(|name| !tenant.setup.buckets.contains_key(name.as_str()));
        self.keep_data(tenant, "bucket", names.iter().map(BucketName::as_str));
        if has_new_policy {
            for name in &names {
                if let Some(notification) = stored::notification(self.faces, account, name).await? {
                    self.check_events(tenant, name, &notification, queues);
                }
            }
        }
        Ok(())
    }

    async fn find_bucket<'t>(
        &mut self,
        tenant: &'t FileTenant<'t>,
        text: &'t str,
        setup: &'t BucketSetup,
    ) -> StepResult<Option<FileBucket<'t>>> {
        let path = tenant.path.join("buckets").join(text);
        let no_name =
            |_| "the name of a bucket has 3 to 63 small letters, digits, dots and hyphens";
        let Some(name) = self.accept(&path, BucketName::new(text).map_err(no_name)) else {
            return Ok(None);
        };
        self.claim(&path, "bucket", text);
        let entry = directory::find(&*self.control.kv, &name).await?.map(|(entry, _)| entry);
        let stored = match &entry {
            None => of_new_bucket(tenant),
            Some(entry) if entry.owner == tenant.account() && !entry.is_internal => {
                StoredBucket::read(self.control, self.faces, entry.owner, &name).await?
            }
            Some(entry) => {
                self.refuse(&path, format!("the tenant {} has a bucket of this name", entry.owner));
                return Ok(None);
            }
        };
        let mut fields = object(serde_json::to_value(setup).map_err(StepFailure::internal)?);
        let mut wanted = BTreeMap::new();
        for kind in documents::ALL {
            let Some(mut document) = fields.remove(kind.field).map(object) else { continue };
            if names_accounts(kind) {
                tenant.numbers.fill_document(&mut document);
            }
            wanted.insert(kind.field, document);
        }
        if has_object_lock(&wanted) {
            wanted
                .entry(VERSIONING.field)
                .or_insert_with(|| object(json!({ "Status": "Enabled" })));
        }
        let subject = tenant.subject("bucket", text, entry.is_some());
        Ok(Some(FileBucket { subject, path, name, setup, stored, wanted }))
    }

    async fn bucket_setting(
        &mut self,
        bucket: &FileBucket<'_>,
        kind: &SettingKind,
        queues: &QueuePolicies,
    ) -> StepResult<()> {
        let path = bucket.path.join(kind.field);
        let empty = Map::new();
        let is_pruned = self.terms.prunes
            && matches!(kind.removal, SettingRemoval::Deleted | SettingRemoval::Emptied);
        let Some(document) = bucket.wanted.get(kind.field).or(is_pruned.then_some(&empty)) else {
            return Ok(());
        };
        let Some(wanted) = self.accept(&path, kind.read(document)) else { return Ok(()) };
        // A stored setting that today's rules refuse differs from any valid one.
        let stored = kind.read(bucket.stored.documents.get(kind.field).unwrap_or(&empty));
        if stored.as_ref() == Ok(&wanted) {
            return Ok(());
        }
        let access = access_setting(kind, wanted.as_ref());
        let Some(wanted) = wanted else {
            let field = format!("no {}", kind.field);
            if let Some(setting) = access {
                self.add_access(&bucket.subject, &field, bucket.target(), setting);
                return Ok(());
            }
            let action = match kind.removal {
                SettingRemoval::Never => {
                    self.refuse(&path, "a file cannot remove this setting");
                    return Ok(());
                }
                SettingRemoval::Emptied => bucket.put(kind, &empty)?,
                SettingRemoval::Explicit | SettingRemoval::Deleted => bucket.delete(kind.parameter),
            };
            self.add(StepPhase::BucketSettings, &bucket.subject, &field, action);
            return Ok(());
        };
        let field = match wanted {
            BucketSetting::Lifecycle(_) => {
                "lifecycle (replaces all rules, which may delete objects)"
            }
            _ => kind.field,
        };
        self.add_setting_needs(bucket, &wanted);
        match (self.obstacle(bucket, &wanted, queues).await?, access) {
            (Some(cause), _) => self.refuse(&path, cause),
            (None, Some(setting)) => {
                self.add_access(&bucket.subject, field, bucket.target(), setting)
            }
            (None, None) => self.add(
                StepPhase::BucketSettings,
                &bucket.subject,
                field,
                bucket.put(kind, document)?,
            ),
        }
        Ok(())
    }

    fn add_setting_needs(&mut self, bucket: &FileBucket<'_>, wanted: &BucketSetting) {
        let subject = &bucket.subject;
        let account = subject.tenant.account();
        if let BucketSetting::ObjectLock(_) = wanted {
            self.add_need(subject.setting(OBJECT_LOCK.field), subject.setting(VERSIONING.field));
        }
        let BucketSetting::Notification(rules) = wanted else { return };
        for target in rules.by_target().keys() {
            if let EventTarget::Queue(name) = target
                && let Some(policy) = self.former_queue_policies.get(&(account, name.clone()))
                && !admits_events(self.control, account, name, policy, &bucket.name)
            {
                let needed = subject.tenant.subject("queue", name, true).setting(POLICY);
                self.add_need(subject.setting(NOTIFICATION.field), needed);
            }
        }
    }

    /// A public policy needs the change of each block that refuses it today, and of one that keeps it private.
    fn add_public_needs(&mut self, bucket: &FileBucket<'_>) {
        let subject = &bucket.subject;
        let tenant = subject.tenant;
        let field = PUBLIC_ACCESS_BLOCK.field;
        let stored = block_in(bucket.stored.documents.get(field));
        if stored.blocks_policy || bucket.block().blocks_policy {
            self.add_need(subject.setting("policy"), subject.setting(field));
        }
        if tenant.blocked_policies {
            let owner = tenant.subject("tenant", tenant.label.as_deref().unwrap_or("root"), true);
            self.add_need(subject.setting("policy"), owner.setting(field));
        }
    }

    /// The reason for which the face would refuse a valid setting in the state that the earlier steps leave.
    async fn obstacle(
        &self,
        bucket: &FileBucket<'_>,
        wanted: &BucketSetting,
        queues: &QueuePolicies,
    ) -> StepResult<Option<String>> {
        let tenant = bucket.subject.tenant;
        let stored = &bucket.stored;
        let has_lock = has_object_lock(&bucket.wanted) || has_object_lock(&stored.documents);
        Ok(match wanted {
            BucketSetting::Versioning(false) if has_lock || stored.is_replicated => {
                Some("a bucket with object lock or replication keeps its versioning".to_owned())
            }
            BucketSetting::ObjectLock(_) => {
                let versioning = bucket.wanted.get(VERSIONING.field).map(|it| VERSIONING.read(it));
                let is_off =
                    matches!(versioning, Some(Ok(None | Some(BucketSetting::Versioning(false)))));
                is_off.then(|| "object lock needs versioning".to_owned())
            }
            BucketSetting::Ownership(ObjectOwnership::BucketOwnerEnforced) if stored.has_grants => {
                Some(
                    "the bucket's ACL has grants to others than its owner: remove them first"
                        .to_owned(),
                )
            }
            BucketSetting::Encryption(setting) => match &setting.key_id {
                Some(id) => self.missing_key(tenant, id).await?,
                None => None,
            },
            BucketSetting::Logging(Some(logging)) => {
                let target = &logging.target;
                let entry = directory::find(&*self.control.kv, target).await?;
                let is_there = tenant.setup.buckets.contains_key(target.as_str())
                    || entry.is_some_and(|(it, _)| it.owner == tenant.account() && !it.is_internal);
                (!is_there).then(|| format!("the tenant has no bucket {target}"))
            }
            BucketSetting::Notification(rules) => {
                self.missing_target(bucket, rules, queues).await?
            }
            BucketSetting::Lifecycle(rules) => {
                let classes = self.control.engine.storage_classes().await?;
                let classes = Vec::from_iter(classes.into_iter().map(|class| class.name));
                rules.unknown_target(&classes).map(|class| {
                    format!(
                        "objects cannot move to the class {}: see `undercroft class list`",
                        class.as_str()
                    )
                })
            }
            _ => None,
        })
    }

    async fn missing_key(&self, tenant: &FileTenant<'_>, id: &str) -> StepResult<Option<String>> {
        let keys = self.control.engine.bucket_keys();
        let Err(error) = keys.check_named(tenant.account(), id).await else { return Ok(None) };
        if error.kind().is_retryable() && error.kind() != ErrorKind::Conflict {
            return Err(error.into());
        }
        let Ok(name) = KeyName::resolve(tenant.account(), id) else {
            return Ok(Some(error.to_string()));
        };
        let is_stored = keys.list_named(tenant.account()).await?.iter().any(|key| key.name == name);
        Ok(match (is_stored, tenant.setup.kms_keys.contains(&name.to_string())) {
            (true, _) => Some(error.to_string()),
            (false, true) => None,
            (false, false) => {
                Some(format!("the tenant has no KMS key {name}: add it to `kms_keys`"))
            }
        })
    }

    async fn missing_target(
        &self,
        bucket: &FileBucket<'_>,
        rules: &NotificationRules,
        queues: &QueuePolicies,
    ) -> StepResult<Option<String>> {
        let tenant = bucket.subject.tenant;
        let account = tenant.account();
        let mut owners = rules.rules.iter().filter_map(|rule| EventTarget::parse(&rule.arn)?.1);
        if owners.any(|owner| owner != account.to_string()) {
            return Ok(Some(
                "a bucket sends only to targets of its own tenant: write ${account} in the ARN"
                    .to_owned(),
            ));
        }
        let targets = self.control.events.targets(Some(account)).await?;
        for target in rules.by_target().keys() {
            let name = target.name();
            let cause = match (target, queues.get(name)) {
                (EventTarget::Push(_), _)
                    if tenant.exists && targets.iter().any(|it| it.name == name) =>
                {
                    continue;
                }
                (EventTarget::Push(_), _) if !tenant.exists => format!(
                    "a new tenant has no target {name}: apply the file without this setting, then run `undercroft event add {name} --to URL`"
                ),
                (EventTarget::Push(_), _) => {
                    format!(
                        "the tenant has no target {name}: create it with `undercroft event add {name} --to URL`"
                    )
                }
                (EventTarget::Queue(_), None) => format!("the tenant has no queue {name}"),
                (EventTarget::Queue(_), Some(Some(policy)))
                    if !admits_events(self.control, account, name, policy, &bucket.name) =>
                {
                    format!(
                        "the policy of the queue {name} must allow sqs:SendMessage to the service s3.amazonaws.com"
                    )
                }
                (EventTarget::Queue(_), Some(_)) => continue,
            };
            return Ok(Some(cause));
        }
        Ok(None)
    }

    /// Refuses a queue's new policy that would cut off the events of a notification that stays.
    fn check_events(
        &mut self,
        tenant: &FileTenant<'_>,
        bucket: &BucketName,
        notification: &AwsDocument,
        queues: &QueuePolicies,
    ) {
        let Ok(Some(BucketSetting::Notification(rules))) = NOTIFICATION.read(notification) else {
            return;
        };
        for target in rules.by_target().keys() {
            if let EventTarget::Queue(name) = target
                && self.new_queue_policies.contains(&(tenant.account(), name.clone()))
                && let Some(Some(policy)) = queues.get(name)
                && !admits_events(self.control, tenant.account(), name, policy, bucket)
            {
                let path = tenant.path.join("queues").join(name).join("Attributes").join("Policy");
                let cause = format!(
                    "the bucket {bucket} sends events here, so it must allow sqs:SendMessage to the service s3.amazonaws.com"
                );
                self.refuse(&path, cause);
            }
        }
    }

    async fn bucket_policy(&mut self, bucket: &FileBucket<'_>) -> StepResult<()> {
        let subject = &bucket.subject;
        let stored = bucket.stored.policy.as_deref();
        let text = match &bucket.setup.policy {
            Some(policy) if !policy.is_empty() => subject.tenant.numbers.fill_policy(policy),
            given => {
                if stored.is_some() && (given.is_some() || self.terms.prunes) {
                    self.add_access(
                        subject,
                        "no policy",
                        bucket.target(),
                        AccessSetting::Policy(None),
                    );
                }
                return Ok(());
            }
        };
        let is_stored = stored.is_some_and(|stored| is_same_policy(stored, &text));
        if is_stored && !self.terms.prunes {
            return Ok(());
        }
        let path = bucket.path.join("policy");
        let policy = self.check_policy(&path, &text, PolicyKind::Bucket(&bucket.name)).await?;
        let Some(policy) = policy.filter(|_| !is_stored) else { return Ok(()) };
        let block = bucket.block();
        if policy.is_public() {
            self.add_public_needs(bucket);
            let substitute =
                substitute::of_policy(self.control, &bucket.name, &text, stored).await?;
            self.plan.substitutes.extend(substitute.map(|text| (subject.setting("policy"), text)));
        }
        let put = AccessSetting::Policy(Some(text));
        if policy.is_public()
            && subject.tenant.settings.public_access_block.is_some_and(|it| it.blocks_policy)
        {
            self.refuse(&path, "it is public, which the tenant's public access block refuses");
        } else if !policy.is_public() || !block.blocks_policy {
            self.add_access(subject, "policy", bucket.target(), put);
        } else if block.restricts_buckets && bucket.wanted.contains_key(PUBLIC_ACCESS_BLOCK.field) {
            // An export has this state if the block came after the policy.
            self.add_access(subject, "policy", bucket.target(), put);
            self.keep(
                subject,
                "its policy is public, but its public access block keeps it private",
            );
        } else {
            self.refuse(
                &path,
                "it is public: give the bucket `public_access_block = {}` to allow that",
            );
        }
        Ok(())
    }

    fn bucket_quota(&mut self, bucket: &FileBucket<'_>) {
        let path = bucket.path.join("quota");
        let quota = match bucket.setup.quota.as_ref().map(|it| self.accept(&path, limits_of(it))) {
            Some(Some(limits)) if limits.rate == RateLimit::default() => limits.quota,
            Some(Some(_)) => {
                return self.refuse(&path, "only a tenant has `requests` and `bandwidth`");
            }
            None if self.terms.prunes => Quota::default(),
            Some(None) | None => return,
        };
        if quota != bucket.stored.quota {
            let field = if quota == Quota::default() { "no quota" } else { "quota" };
            let action = StepAction::SetBucketQuota(bucket.name.clone(), quota);
            self.add(StepPhase::BucketSettings, &bucket.subject, field, action);
        }
    }
}
