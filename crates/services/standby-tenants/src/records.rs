//! Reads followed records in their *portable* form, which is the same text at both sites while they agree.

use std::collections::BTreeMap;

use events::EventQueue;
use keys::TokenHash;
use kv::control::{self, ControlKind, TENANT};
use kv::{Cursor, Entry, Key, KeyRange, Kv, KvError, Reader};
use serde_json::{Map, Value};
use tenancy::access_keys;
use tenancy::account::Account;
use tenancy::site::RecordOwner;
use types::{ClusterId, hex};

use crate::TenantsConfig;
use crate::kinds::{FOLLOWED, FollowedKind, OwnerPlace, RecordForm};
use crate::wire::{AccountRange, Scope};

pub(crate) const LAST_ACCOUNT: u64 = 999_999_999_999;

/// A JSON object. Its fields are sorted, so equal objects have equal texts.
pub(crate) type JsonRecord = Map<String, Value>;

/// The records of a scope, by key.
pub(crate) type Listing = BTreeMap<String, ListedRecord>;

pub(crate) struct ListedRecord {
    pub(crate) kind: ControlKind,
    /// The cluster, for a record that is too damaged to name its tenant.
    pub(crate) owner: RecordOwner,
    /// `None` if the record cannot be read.
    pub(crate) digest: Option<String>,
    /// The portable form of a tenant's own record, and of a configured key. Others are read again if they are wanted.
    pub(crate) held: Option<String>,
    /// See [`access_keys::configured_at`].
    pub(crate) configured_at: Option<ClusterId>,
}

impl TenantsConfig {
    /// `None` if the scope has more than `records_max` records.
    pub(crate) async fn list(
        &self,
        snapshot: &dyn Reader,
        scope: &Scope,
        records_max: usize,
    ) -> Result<Option<Listing>, KvError> {
        let mut listing = Listing::new();
        for followed in FOLLOWED {
            for range in ranges_of(*followed, scope)? {
                let mut entries = Cursor::new(snapshot, range);
                while let Some(entry) = entries.next().await? {
                    let listed = self.listed(*followed, &entry, scope);
                    listing.extend(listed.map(|listed| (text_of(&entry.key), listed)));
                    if listing.len() > records_max {
                        return Ok(None);
                    }
                }
            }
        }
        Ok(Some(listing))
    }

    /// `None` for an entry of another kind or scope, and for a queue that this site has set aside.
    fn listed(&self, followed: FollowedKind, entry: &Entry, scope: &Scope) -> Option<ListedRecord> {
        let owner = followed.owner_of(&entry.key, &entry.value);
        if !owner.is_none_or(|owner| scope.covers(owner))
            || control::kind_of(&entry.key) != Some(followed.kind)
        {
            return None;
        }
        if followed.form == RecordForm::Queue
            && control::parse::<EventQueue>(&entry.value).is_some_and(|it| it.kept.is_some())
        {
            return None;
        }
        let portable = owner.and_then(|_| self.portable(followed, &entry.key, &entry.value));
        let is_key = followed.kind == control::ACCESS_KEY;
        Some(ListedRecord {
            kind: followed.kind,
            owner: owner.unwrap_or(RecordOwner::Cluster),
            digest: portable.as_deref().map(digest_of),
            held: portable.filter(|_| followed.form == RecordForm::Tenant),
            configured_at: is_key.then(|| access_keys::configured_at(&entry.value)).flatten(),
        })
    }

    /// `None` if the record is damaged, or this machine cannot open its secret.
    pub(crate) fn portable(
        &self,
        followed: FollowedKind,
        key: &Key,
        stored: &[u8],
    ) -> Option<String> {
        let bytes = match followed.form {
            RecordForm::Plain => followed.kind.has_form(stored).then(|| stored.to_vec())?,
            RecordForm::Sealed(field) => {
                let mut record: JsonRecord = control::parse(stored)?;
                if let Some(Value::String(secret)) = record.get_mut(field) {
                    *secret = hex::encode(&self.keychain.open(key, secret)?);
                }
                control::encode(&record).ok()?
            }
            RecordForm::Tenant => {
                control::encode(&Account { read_only: None, ..control::parse(stored)? }).ok()?
            }
            RecordForm::Queue => events::queue_definition(stored)?,
            RecordForm::SetupHistory => {
                let mut record: JsonRecord = control::parse(stored)?;
                record.entry("salt").or_insert_with(|| self.cluster.to_string().into());
                control::encode(&record).ok()?
            }
        };
        String::from_utf8(bytes).ok()
    }
}

/// The ranges in which the scope's records of a kind lie, perhaps among others.
fn ranges_of(followed: FollowedKind, scope: &Scope) -> Result<Vec<KeyRange>, KvError> {
    let kind = followed.kind;
    if followed.owner != OwnerPlace::Key {
        return Ok(vec![KeyRange::prefix(&kind.prefix(&[])?)]);
    }
    let mut ranges = Vec::new();
    for AccountRange { first, last } in &scope.0 {
        let start = kind.prefix(&[&format!("{first:012}")])?;
        let last = format!("{last:012}");
        // The successor leaves out what lies below the last tenant's own record, such as its list of buckets.
        let end = match kind.key(&[&last]) {
            Ok(whole) => whole.successor(),
            Err(_) => kind.prefix(&[&last])?.prefix_end(),
        };
        ranges.extend(KeyRange::new(start, end));
    }
    Ok(ranges)
}

/// A tenant's record, and its number.
pub(crate) struct TenantEntry {
    pub(crate) number: u64,
    pub(crate) entry: Entry,
}

/// The first `max` tenants from the number `first` on.
pub(crate) async fn tenants_from(
    kv: &dyn Kv,
    first: u64,
    max: usize,
) -> Result<Vec<TenantEntry>, KvError> {
    let prefix = TENANT.prefix(&[])?;
    let start = TENANT.key(&[&format!("{first:012}")])?;
    let rest = KeyRange::prefix(&prefix).starting_at(start);
    let Some(rest) = rest.filter(|_| first <= LAST_ACCOUNT) else { return Ok(Vec::new()) };
    let mut entries = Cursor::live(kv, rest);
    let mut tenants = Vec::new();
    while tenants.len() < max
        && let Some(entry) = entries.next().await?
    {
        let digits = entry.key.as_bytes().strip_prefix(prefix.as_bytes());
        if let Some(account) = digits.and_then(tenancy::account::owner_of_name) {
            tenants.push(TenantEntry { number: account.get(), entry });
        }
    }
    Ok(tenants)
}

/// SHA-256, as for a token, because a record may hold a secret.
pub(crate) fn digest_of(portable: &str) -> String {
    TokenHash::of(portable).to_string()
}

/// The key of a control record is text.
pub(crate) fn text_of(key: &Key) -> String {
    String::from_utf8_lossy(key.as_bytes()).into_owned()
}
