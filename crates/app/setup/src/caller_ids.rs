//! Makes the conditions of an export independent of the ids of users and roles, which differ in another cluster.

use std::collections::BTreeMap;

use serde_json::Value;
use setup_file::{PolicyDocument, TenantSetup, replace_caller_ids, tests_caller_id};
use tenancy::identity::{Entity, Role, User, find_named};
use types::AccountId;

use crate::failure::StepResult;
use crate::handles::SetupHandles;
use crate::queues::POLICY;
use crate::references::{ExportedTenant, tree_of};

/// Visits each policy that tests an id, with its holder. A boundary is one of the managed policies.
fn each_with_id(setup: &mut TenantSetup, visit: &mut dyn FnMut(&str, &mut Value)) {
    let mut all: Vec<(String, &mut PolicyDocument)> = Vec::new();
    let mut keys = Vec::from_iter(&mut setup.keys);
    all.extend(setup.limit.iter_mut().map(|it| ("the tenant's limit".to_owned(), it)));
    for (name, policy) in &mut setup.policies {
        all.push((format!("policy {name}"), &mut policy.document));
    }
    for (name, group) in &mut setup.groups {
        all.extend(group.inline_policies.values_mut().map(|it| (format!("group {name}"), it)));
    }
    for (name, user) in &mut setup.users {
        all.extend(user.inline_policies.values_mut().map(|it| (format!("user {name}"), it)));
        keys.extend(&mut user.keys);
    }
    for (name, role) in &mut setup.roles {
        let policies = role.inline_policies.values_mut().chain([&mut role.trust]);
        all.extend(policies.map(|it| (format!("role {name}"), it)));
    }
    for key in keys {
        let holder = format!("key {}", key.id.text().unwrap_or_default());
        all.extend(key.policy.as_mut().map(|it| (holder, it)));
    }
    for (name, bucket) in &mut setup.buckets {
        all.extend(bucket.policy.as_mut().map(|it| (format!("bucket {name}"), it)));
    }
    for (name, table) in &mut setup.tables {
        all.extend(table.resource_policy.as_mut().map(|it| (format!("table {name}"), it)));
    }
    for (holder, policy) in all {
        if let Some(mut tree) = tree_of(policy).filter(tests_caller_id) {
            visit(&holder, &mut tree);
            *policy = PolicyDocument::of_text(&tree.to_string());
        }
    }
    for (name, queue) in &mut setup.queues {
        if let Some(tree) = queue.attributes.get_mut(POLICY).filter(|it| tests_caller_id(it)) {
            visit(&format!("queue {name}"), tree);
        }
    }
}

async fn id_and_arn<E: Entity>(
    control: &SetupHandles,
    account: AccountId,
    name: &str,
) -> StepResult<Option<(String, String)>> {
    let found = find_named::<E>(&*control.kv, account, name).await?;
    Ok(found.map(|it| (it.head().id.to_string(), it.arn(account))))
}

/// The ARNs of the exported users and roles by their ids. It reads them only if a policy tests an id.
pub(crate) async fn arns_by_id(
    control: &SetupHandles,
    tenants: &mut [ExportedTenant],
) -> StepResult<BTreeMap<String, String>> {
    let mut is_needed = false;
    for tenant in tenants.iter_mut() {
        each_with_id(&mut tenant.setup, &mut |_, _| is_needed = true);
    }
    let mut arns = BTreeMap::new();
    if !is_needed {
        return Ok(arns);
    }
    for ExportedTenant { numbers, setup, .. } in tenants {
        for name in setup.users.keys() {
            arns.extend(id_and_arn::<User>(control, numbers.own, name).await?);
        }
        for name in setup.roles.keys() {
            arns.extend(id_and_arn::<Role>(control, numbers.own, name).await?);
        }
    }
    Ok(arns)
}

impl ExportedTenant {
    pub(crate) fn replace_ids(&mut self, arns: &BTreeMap<String, String>) {
        each_with_id(&mut self.setup, &mut |holder, policy| {
            replace_caller_ids(policy, arns);
            self.numbers.make_portable(policy);
            if tests_caller_id(policy) {
                self.notes.push(format!(
                    "{holder}: the id in its condition on aws:userid, which no caller has in another cluster; \
                     test aws:PrincipalArn instead"
                ));
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::accounts::AccountNumbers;

    #[test]
    fn an_id_in_any_policy_is_replaced_or_named() {
        let policy =
            json!({ "Statement": { "Condition": { "StringEquals": { "aws:userid": "AIDAU" } } } });
        let inline = json!({ "i": policy });
        let keys = json!([{ "id": "k", "policy": policy }]);
        let setup = json!({
            "limit": policy,
            "keys": keys,
            "policies": { "p": { "document": policy } },
            "groups": { "g": { "inline_policies": inline } },
            "users": { "u": { "inline_policies": inline, "keys": keys } },
            "roles": { "r": { "inline_policies": inline, "trust": policy } },
            "buckets": { "b": { "policy": policy } },
            "tables": { "t": { "ResourcePolicy": policy } },
            "queues": { "q": { "Attributes": { "Policy": policy } } },
        });
        let own = "111111111111".parse().unwrap();
        let mut tenant = ExportedTenant {
            numbers: AccountNumbers { own, root: own },
            setup: serde_json::from_value(setup).unwrap(),
            notes: Vec::new(),
        };
        tenant.replace_ids(&BTreeMap::new());
        assert_eq!(tenant.notes.len(), 11);
        tenant.replace_ids(&[("AIDAU".to_owned(), format!("arn:aws:iam::{own}:user/u"))].into());
        let text = json!(tenant.setup).to_string();
        assert_eq!(text.matches("arn:aws:iam::${account}:user/u").count(), 11);
        assert_eq!(tenant.notes.len(), 11);
    }
}
