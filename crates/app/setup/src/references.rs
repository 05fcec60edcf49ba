//! Takes out of an export what an empty cluster would refuse, because it names something that the file lacks.
//!
//! A part that names a deleted thing has no effect, and goes alone. A setting that works goes whole, so that the file
//! leaves it as it is in its own cluster. Its note has its document.

use std::collections::{BTreeMap, BTreeSet};

use api_s3::BucketSetting;
use bucket_rules::EventTarget;
use serde_json::Value;
use setup_file::{AwsDocument, BucketSetup, PolicyDocument, QueueSetup, TenantSetup};
use tenancy::policy::{Policy, PolicyKind};
use types::{BucketName, StorageClass};

use crate::accounts::AccountNumbers;
use crate::buckets::documents::LIFECYCLE;
use crate::handles::SetupHandles;
use crate::principals::{account_in, confine_to_owner, drop_principals, drop_public, is_entity};
use crate::queues::{POLICY, REDRIVE, REDRIVE_ALLOW, admits_events};

/// A tenant of an export.
pub(crate) struct ExportedTenant {
    pub(crate) numbers: AccountNumbers,
    pub(crate) setup: TenantSetup,
    pub(crate) notes: Vec<String>,
}

/// The principals that a policy of the file may name.
pub(crate) struct KnownPrincipals {
    /// The ARNs of the file's users and roles.
    entities: BTreeSet<String>,
    /// The numbers of the file's tenants.
    exported: BTreeSet<String>,
    /// The numbers of all tenants of the cluster.
    existing: BTreeSet<String>,
}

/// Mends the policies of one tenant.
struct PolicyMender<'a> {
    known: &'a KnownPrincipals,
    numbers: AccountNumbers,
    notes: &'a mut Vec<String>,
}

pub(crate) fn tree_of(policy: &PolicyDocument) -> Option<Value> {
    serde_json::from_str(&policy.text()).ok().filter(Value::is_object)
}

fn is_on(block: Option<&AwsDocument>, switch: &str) -> bool {
    block.and_then(|it| it.get(switch)).is_some_and(|it| *it == true)
}

fn queue_named(arn: &Value) -> Option<&str> {
    arn.as_str()?.rsplit(':').next()
}

impl KnownPrincipals {
    pub(crate) fn new<'a>(
        tenants: impl Iterator<Item = &'a ExportedTenant>,
        existing: BTreeSet<String>,
    ) -> Self {
        let mut known = Self { entities: BTreeSet::new(), exported: BTreeSet::new(), existing };
        for ExportedTenant { numbers, setup, .. } in tenants {
            let users = setup.users.iter().map(|(name, it)| ("user", &it.path, name));
            let roles = setup.roles.iter().map(|(name, it)| ("role", &it.path, name));
            for (kind, path, name) in users.chain(roles) {
                let path = path.as_deref().unwrap_or("/");
                known.entities.insert(format!("arn:aws:iam::{}:{kind}{path}{name}", numbers.own));
            }
            known.exported.insert(numbers.own.to_string());
        }
        known
    }
}

impl PolicyMender<'_> {
    fn mend_tree(&mut self, holder: &str, policy: &mut Value) {
        let known = self.known;
        let numbers = self.numbers;
        let mut outside = BTreeSet::new();
        let gone = drop_principals(policy, &mut |name| {
            let name = numbers.fill(name);
            let account = account_in(&name);
            if known.exported.contains(account) {
                return is_entity(&name) && !known.entities.contains(&name);
            }
            // Each cluster has a root tenant.
            if is_entity(&name) || account != numbers.root.to_string() {
                outside.extend(known.existing.get(account));
            }
            !known.existing.contains(account)
        });
        for name in gone {
            self.notes.push(format!("{holder}: the deleted principal {}", numbers.fill(&name)));
        }
        for account in outside {
            self.notes.push(format!("the tenant {account}, which a policy of {holder} needs"));
        }
    }

    fn mend(&mut self, holder: &str, policy: Option<&mut PolicyDocument>) {
        let Some(policy) = policy else { return };
        let Some(mut tree) = tree_of(policy) else { return };
        self.mend_tree(holder, &mut tree);
        *policy = PolicyDocument::of_text(&tree.to_string());
    }
}

impl ExportedTenant {
    pub(crate) fn drop_missing(
        &mut self,
        control: &SetupHandles,
        known: &KnownPrincipals,
        arns: &BTreeMap<String, String>,
    ) {
        let restricted = self.restricted_buckets();
        self.replace_ids(arns);
        self.mend_policies(known);
        self.mend_redrives();
        let mut buckets = std::mem::take(&mut self.setup.buckets);
        let names = BTreeSet::from_iter(buckets.keys().cloned());
        for (text, bucket) in &mut buckets {
            let Ok(name) = BucketName::new(text) else { continue };
            self.mend_logging(&name, bucket, &names);
            self.mend_notification(control, &name, bucket);
            self.mend_lifecycle(&name, bucket);
            self.mend_public_policy(&name, bucket);
            if restricted.contains(text) {
                self.keep_restriction(&name, bucket);
            }
        }
        self.setup.buckets = buckets;
    }

    fn mend_policies(&mut self, known: &KnownPrincipals) {
        let mut mender = PolicyMender { known, numbers: self.numbers, notes: &mut self.notes };
        for (name, role) in &mut self.setup.roles {
            mender.mend(&format!("role {name}"), Some(&mut role.trust));
        }
        for (name, bucket) in &mut self.setup.buckets {
            mender.mend(&format!("bucket {name}"), bucket.policy.as_mut());
        }
        for (name, table) in &mut self.setup.tables {
            mender.mend(&format!("table {name}"), table.resource_policy.as_mut());
        }
        for (name, queue) in &mut self.setup.queues {
            if let Some(policy) = queue.attributes.get_mut(POLICY).filter(|it| it.is_object()) {
                mender.mend_tree(&format!("queue {name}"), policy);
            }
        }
    }

    fn mend_redrives(&mut self) {
        let queues = self.setup.queues.clone();
        for (name, queue) in &mut self.setup.queues {
            let Some(redrive) = queue.attributes.get(REDRIVE) else { continue };
            let Some(target) = queue_named(&redrive["deadLetterTargetArn"]) else { continue };
            if !takes_dead_letters(&queues, target, name) {
                self.notes.push(format!(
                    "queue {name}: its {REDRIVE}, because the queue {target} is deleted or refuses it"
                ));
                queue.attributes.remove(REDRIVE);
            }
        }
    }

    fn mend_logging(
        &mut self,
        name: &BucketName,
        bucket: &mut BucketSetup,
        all: &BTreeSet<String>,
    ) {
        let enabled = bucket.logging.as_ref().and_then(|it| it.get("LoggingEnabled"));
        let target = enabled.and_then(|it| it["TargetBucket"].as_str());
        if let Some(target) = target.filter(|it| !all.contains(*it)) {
            self.notes.push(format!("bucket {name}: its logging to the deleted bucket {target}"));
            bucket.logging = None;
        }
    }

    fn mend_notification(
        &mut self,
        control: &SetupHandles,
        name: &BucketName,
        bucket: &mut BucketSetup,
    ) {
        let Some(document) = &mut bucket.notification else { return };
        let mut obstacle = None;
        for rules in document.values_mut().filter_map(Value::as_array_mut) {
            rules.retain(|rule| {
                let arn = rule["QueueArn"].as_str().or(rule["TopicArn"].as_str());
                let Some((target, _)) = arn.and_then(EventTarget::parse) else { return true };
                let EventTarget::Queue(queue) = &target else {
                    obstacle = Some(format!("it needs the event target {}", target.name()));
                    return true;
                };
                let Some(setup) = self.setup.queues.get(queue) else {
                    self.notes
                        .push(format!("bucket {name}: its events for the deleted queue {queue}"));
                    return false;
                };
                let policy =
                    setup.attributes.get(POLICY).map(|it| self.numbers.fill(&it.to_string()));
                if policy
                    .is_some_and(|it| !admits_events(control, self.numbers.own, queue, &it, name))
                {
                    obstacle = Some(format!("the queue {queue} refuses its events"));
                }
                true
            });
        }
        document.retain(|_, rules| rules.as_array().is_none_or(|it| !it.is_empty()));
        if let Some(cause) = obstacle {
            self.leave_out(name, "notification", &cause, bucket.notification.take());
        } else if document.is_empty() {
            bucket.notification = None;
        }
    }

    fn mend_lifecycle(&mut self, name: &BucketName, bucket: &mut BucketSetup) {
        let read = bucket.lifecycle.as_ref().map(|it| LIFECYCLE.read(it));
        if let Some(Ok(Some(BucketSetting::Lifecycle(rules)))) = read
            && let Some(class) = rules.unknown_target(&[StorageClass::STANDARD])
        {
            let cause = format!("it needs an operator's storage class for {}", class.as_str());
            self.leave_out(name, "lifecycle", &cause, bucket.lifecycle.take());
        }
    }

    /// A public access block that came after a public policy would refuse that policy today.
    fn mend_public_policy(&mut self, name: &BucketName, bucket: &mut BucketSetup) {
        // A run sets the policy despite the bucket's own block if the other switch keeps the bucket private.
        let is_refused = is_on(self.setup.public_access_block.as_ref(), "BlockPublicPolicy")
            || (is_on(bucket.public_access_block.as_ref(), "BlockPublicPolicy")
                && !is_on(bucket.public_access_block.as_ref(), "RestrictPublicBuckets"));
        let numbers = self.numbers;
        if is_refused
            && let Some(mut tree) = bucket.policy.as_ref().and_then(tree_of)
            && drop_public(&mut tree, PolicyKind::Bucket(name), &|text| numbers.fill(text))
        {
            self.notes.push(format!(
                "bucket {name}: the public statements of its policy, which a public access block refuses"
            ));
            bucket.policy = Some(PolicyDocument::of_text(&tree.to_string()));
        }
    }

    fn has_public_policy(&self, name: &BucketName, bucket: &BucketSetup) -> bool {
        bucket.policy.as_ref().is_some_and(|policy| {
            let text = self.numbers.fill_policy(policy);
            Policy::parse(&text, PolicyKind::Bucket(name)).is_ok_and(|it| it.is_public())
        })
    }

    /// The buckets whose policy grants nothing to other tenants, because it is public and a block restricts it.
    fn restricted_buckets(&self) -> BTreeSet<String> {
        let restricts = |block| is_on(block, "RestrictPublicBuckets");
        let restricted = self.setup.buckets.iter().filter(|(text, bucket)| {
            (restricts(self.setup.public_access_block.as_ref())
                || restricts(bucket.public_access_block.as_ref()))
                && BucketName::new(text).is_ok_and(|name| self.has_public_policy(&name, bucket))
        });
        restricted.map(|(text, _)| text.clone()).collect()
    }

    /// The block does not restrict a policy that the export has made private, so the policy itself must.
    fn keep_restriction(&mut self, name: &BucketName, bucket: &mut BucketSetup) {
        if !self.has_public_policy(name, bucket)
            && let Some(mut tree) = bucket.policy.as_ref().and_then(tree_of)
            && confine_to_owner(&mut tree)
        {
            self.notes.push(format!(
                "bucket {name}: the grants of its policy to other tenants, which RestrictPublicBuckets suspends"
            ));
            bucket.policy = Some(PolicyDocument::of_text(&tree.to_string()));
        }
    }

    fn leave_out(
        &mut self,
        name: &BucketName,
        field: &str,
        cause: &str,
        document: Option<AwsDocument>,
    ) {
        let document = Value::from(document.unwrap_or_default());
        self.notes.push(format!("bucket {name}: its {field}, because {cause}: {document}"));
    }
}

fn takes_dead_letters(queues: &BTreeMap<String, QueueSetup>, target: &str, source: &str) -> bool {
    let Some(queue) = queues.get(target) else { return false };
    let Some(allowed) = queue.attributes.get(REDRIVE_ALLOW) else { return true };
    let mut sources = allowed["sourceQueueArns"].as_array().into_iter().flatten();
    allowed["redrivePermission"] == "allowAll" || sources.any(|it| queue_named(it) == Some(source))
}
