//! Verifies the records of identities: each decodes, names and ids agree, references resolve, and policies parse.

use std::collections::{BTreeMap, BTreeSet};

use kv::control::{self, ControlKind};
use kv::{Cursor, Entry, Key, KeyRange, KvError, Reader};
use tenancy::access_keys;
use tenancy::account::Account;
use tenancy::identity::{NameEntry, PolicyRef, canned};
use tenancy::policy::{EntityId, Policy, PolicyKind};
use types::AccountId;

use crate::imports::ImportRecord;
use crate::key_uses::UseRecord;
use crate::named_operators::OperatorRecord;
use crate::transaction::SCAN_ENTRIES;
use crate::{EntityKind, IdentityRecord};

/// Returns one sentence for each fault.
pub async fn verify(reader: &dyn Reader) -> Result<Vec<String>, KvError> {
    let mut check = IdentityCheck::default();
    let passes: [(ControlKind, Pass); 6] = [
        (control::IDENTITY_NAME, IdentityCheck::name),
        (control::IDENTITY, IdentityCheck::entity),
        (control::ACCESS_KEY, IdentityCheck::access_key),
        (control::ACCESS_KEY_USE, IdentityCheck::key_use),
        (control::OPERATOR, IdentityCheck::operator),
        (control::IMPORTED_IDENTITY, IdentityCheck::import),
    ];
    for (kind, pass) in passes {
        let range = KeyRange::prefix(&kind.prefix(&[])?);
        let mut cursor = Cursor::new(reader, range).page_entries(SCAN_ENTRIES);
        while let Some(entry) = cursor.next().await? {
            if pass(&mut check, &entry).is_none() {
                check.faults.push(format!("record {} cannot be read", path(&entry.key)));
            }
        }
    }
    let IdentityCheck { names, accounts, seen, references, user_keys, mut faults } = check;
    faults.extend(names.keys().map(|key| format!("{} names no entity of that name", path(key))));
    for (from, to) in references.iter().filter(|(_, to)| !seen.contains(to)) {
        faults.push(format!("{} refers to {}, which does not exist", path(from), path(to)));
    }
    for (user, key) in user_keys {
        faults.push(format!("{} lists {}, which is not its key", path(&user), path(&key)));
    }
    for account in accounts {
        let found = reader.get(&control::TENANT.key(&[&account])?).await?;
        if found.and_then(|found| control::parse::<Account>(&found.value)).is_none() {
            faults.push(format!("tenant {account} has identities, but no readable record"));
        }
    }
    Ok(faults)
}

fn path(key: &Key) -> String {
    key.as_bytes().escape_ascii().to_string()
}

/// Checks one record; `None` when it cannot be read.
type Pass = fn(&mut IdentityCheck, &Entry) -> Option<()>;

#[derive(Default)]
struct IdentityCheck {
    /// The names that no entity has claimed yet.
    names: BTreeMap<Key, EntityId>,
    accounts: BTreeSet<AccountId>,
    /// The records of entities and access keys.
    seen: BTreeSet<Key>,
    references: Vec<(Key, Key)>,
    /// Pairs of a user and a key that it lists, which no key's record has confirmed yet.
    user_keys: BTreeSet<(Key, Key)>,
    faults: Vec<String>,
}

impl IdentityCheck {
    fn name(&mut self, entry: &Entry) -> Option<()> {
        self.names.insert(entry.key.clone(), control::parse::<NameEntry>(&entry.value)?.id);
        Some(())
    }

    fn entity(&mut self, Entry { key, value, .. }: &Entry) -> Option<()> {
        self.seen.insert(key.clone());
        let mut parts = std::str::from_utf8(key.as_bytes()).ok()?.split('/').skip(2);
        let (account, word) = (parts.next()?.parse().ok()?, parts.next()?);
        let kind = *EntityKind::ALL.iter().find(|kind| kind.word() == word)?;
        let record = kind.decode(key, value).ok()?;
        let (head, mut faults) = (record.head(), policy_faults(&record));
        self.accounts.insert(account);
        if kind.record_key(account, &head.id).ok()? != *key {
            faults.push(format!("holds the id {}", head.id));
        }
        let name_key = kind.name_key(account, &head.name).ok()?;
        if self.names.get(&name_key) == Some(&head.id) {
            self.names.remove(&name_key);
        } else {
            faults.push(format!("cannot be found by its name {}", head.name));
        }
        if let IdentityRecord::User(user) = &record {
            for id in &user.keys {
                self.user_keys.insert((key.clone(), control::ACCESS_KEY.key(&[id]).ok()?));
            }
        }
        let mut targets: Vec<_> =
            record.groups().iter().map(|id| (EntityKind::Group, id)).collect();
        for policy in record.attached().iter().chain(record.boundary()) {
            match policy {
                PolicyRef::Managed(id) => targets.push((EntityKind::Policy, id)),
                PolicyRef::Canned(name) if canned::find(name).is_some() => {}
                PolicyRef::Canned(name) => faults.push(format!("uses the unknown policy {name}")),
            }
        }
        for (kind, id) in targets {
            self.references.push((key.clone(), kind.record_key(account, id).ok()?));
        }
        self.faults.extend(faults.iter().map(|fault| format!("{} {fault}", path(key))));
        Some(())
    }

    fn access_key(&mut self, entry: &Entry) -> Option<()> {
        self.seen.insert(entry.key.clone());
        let key = access_keys::parse(entry)?;
        if let Some(user) = &key.user {
            let user = EntityKind::User.record_key(key.account, user).ok()?;
            let is_listed = self.user_keys.remove(&(user.clone(), entry.key.clone()));
            if !is_listed && self.seen.contains(&user) {
                self.faults.push(format!("{} does not list its key {}", path(&user), key.id));
            }
            self.references.push((entry.key.clone(), user));
        }
        Some(())
    }

    fn operator(&mut self, entry: &Entry) -> Option<()> {
        let record = control::parse::<OperatorRecord>(&entry.value)?;
        self.accounts.insert(record.account);
        if let Some((kind, id)) = record.entity() {
            self.references.push((entry.key.clone(), kind.record_key(record.account, id).ok()?));
        }
        Some(())
    }

    /// The record outlives its identity, so it refers to nothing.
    fn import(&mut self, entry: &Entry) -> Option<()> {
        control::parse::<ImportRecord>(&entry.value).map(drop)
    }

    fn key_use(&mut self, entry: &Entry) -> Option<()> {
        control::parse::<UseRecord>(&entry.value)?;
        let id = std::str::from_utf8(entry.key.as_bytes()).ok()?.rsplit('/').next()?;
        self.references.push((entry.key.clone(), control::ACCESS_KEY.key(&[&id]).ok()?));
        Some(())
    }
}

fn policy_faults(record: &IdentityRecord) -> Vec<String> {
    let inline = record.policies().into_iter().flat_map(|policies| policies.inline.values());
    let mut documents: Vec<_> = inline.map(|text| (text, PolicyKind::Identity)).collect();
    let mut faults = Vec::new();
    match record {
        IdentityRecord::Role(role) => documents.push((&role.trust.text, PolicyKind::Trust)),
        IdentityRecord::Policy(policy) => {
            documents.extend(policy.versions.iter().map(|it| (&it.text, PolicyKind::Identity)));
            faults.extend(policy.in_force().is_none().then(|| "has no version in force".into()));
        }
        _ => {}
    }
    let errors = documents.into_iter().filter_map(|(text, kind)| Policy::parse(text, kind).err());
    faults.extend(errors.map(|error| format!("has a policy that cannot be parsed: {error}")));
    faults
}
