//! The memory of imports: `/imported-identities/{account}/{kind}/{name}`.
//!
//! Only [`crate::reconcile`] writes these records. No other operation needs to know them, and neither does version 0.3: the next
//! import finds a change or a removal by comparing the identity with its record.

use std::collections::BTreeMap;

use kv::{Cursor, Key, KvError, control};
use serde::{Deserialize, Serialize};
use tenancy::action::iam::IamAction;
use tenancy::holdings;
use types::UnixMillis;

use crate::transaction::Transaction;
use crate::{Actor, EntityKind, Iam, IamError, IamResult, KeyHolder, validation};

/// The kinds of entries in an import. Each depends only on earlier kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ImportedKind {
    /// The export as a whole, under the deployment id of its MinIO.
    Export,
    /// A managed policy.
    Policy,
    /// A group.
    Group,
    /// A user, without its keys.
    User,
    /// An OpenID Connect provider, under its URL.
    Provider,
    /// A role.
    Role,
    /// An access key.
    Key,
}

/// Names one entry of an import.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ImportedName {
    /// Its kind.
    pub kind: ImportedKind,
    /// Its name, or a key's id.
    pub name: String,
}

/// The trace that the last import of an entry has left.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportMark {
    /// A digest of the entry's state after that import, if it is known. No secret goes into it.
    pub fingerprint: Option<String>,
    /// The id of the MinIO, mirror or file that the entry came from, if the import named it.
    pub source: Option<String>,
    /// Only for [`ImportedKind::Export`]: the time up to which it had that MinIO's changes.
    pub as_of_ms: Option<UnixMillis>,
    /// Only for a key: slow hashes of the last secrets that a set-up file has had or replaced, the latest first. No start
    /// returns to one of them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub retired_secrets: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ImportRecord {
    v: u32,
    entry: ImportedName,
    mark: ImportMark,
}

impl ImportMark {
    /// Whether an import has set the identity's state.
    pub fn has_state(&self) -> bool {
        self.fingerprint.is_some()
    }
}

impl ImportedKind {
    /// Its name in records and messages.
    pub fn word(self) -> &'static str {
        match self {
            Self::Export => "export",
            Self::Policy => "policy",
            Self::Group => "group",
            Self::User => "user",
            Self::Provider => "provider",
            Self::Role => "role",
            Self::Key => "key",
        }
    }

    /// The kind of entries that stands for entities of `kind`.
    pub fn of(kind: EntityKind) -> Self {
        match kind {
            EntityKind::Policy => Self::Policy,
            EntityKind::Group => Self::Group,
            EntityKind::User => Self::User,
            EntityKind::Provider => Self::Provider,
            EntityKind::Role => Self::Role,
        }
    }

    pub(crate) fn entity(self) -> Option<EntityKind> {
        EntityKind::ALL.iter().copied().find(|kind| Self::of(*kind) == self)
    }

    /// The entry of this kind that has `name`.
    pub fn named(self, name: &str) -> ImportedName {
        ImportedName { kind: self, name: name.to_owned() }
    }
}

impl Iam {
    /// All entries that imports have brought into the actor's tenant. Only a key of root without limits may read them.
    #[runtime::boxed]
    pub async fn import_marks(
        &self,
        actor: &Actor,
    ) -> IamResult<BTreeMap<ImportedName, ImportMark>> {
        // A comparison tells whether a guessed secret is right, so it needs the same key as a change.
        let mut tx = self.begin(actor).await?;
        require_root(&tx.holder_to_change(IamAction::ListAccessKeys, None).await?)?;
        let range = holdings::range_of(control::IMPORTED_IDENTITY, actor.account())?;
        let mut cursor = Cursor::live(&*self.kv, range);
        let mut marks = BTreeMap::new();
        while let Some(found) = cursor.next().await? {
            let record: ImportRecord = control::decode(&found.key, &found.value)?;
            marks.insert(record.entry, record.mark);
        }
        Ok(marks)
    }

    pub(crate) async fn put_import_mark(
        &self,
        actor: &Actor,
        entry: &ImportedName,
        mark: &ImportMark,
    ) -> IamResult<()> {
        self.retry(actor, &|| {
            Box::pin(async move {
                let mut tx = self.begin(actor).await?;
                tx.stage_import_mark(entry, mark).await?;
                tx.commit().await
            })
        })
        .await
    }
}

impl Transaction<'_> {
    fn mark_key(&self, entry: &ImportedName) -> IamResult<Key> {
        validation::printable("name", &entry.name, 1..=255)?;
        // Only the URL of a provider has slashes, and no name has a space.
        let name = entry.name.replace('/', " ");
        let key = control::IMPORTED_IDENTITY.key(&[&self.account, &entry.kind.word(), &name]);
        Ok(key.map_err(KvError::from)?)
    }

    pub(crate) async fn import_mark(&self, entry: &ImportedName) -> IamResult<Option<ImportMark>> {
        // The validation of the entry explains a bad name better.
        let Ok(key) = self.mark_key(entry) else { return Ok(None) };
        let found = control::read::<ImportRecord>(&*self.iam.kv, &key).await?;
        Ok(found.map(|(record, _)| record.mark))
    }

    /// It needs a key of root without limits, as the import of any key does.
    pub(crate) async fn stage_import_mark(
        &mut self,
        entry: &ImportedName,
        mark: &ImportMark,
    ) -> IamResult<()> {
        require_root(&self.holder_to_change(IamAction::ListAccessKeys, None).await?)?;
        self.needs_format_2 = true;
        let record =
            ImportRecord { v: control::FORMAT_VERSION, entry: entry.clone(), mark: mark.clone() };
        let key = self.mark_key(entry)?;
        self.batch.put(key, control::encode(&record)?);
        Ok(())
    }
}

fn require_root(holder: &KeyHolder) -> IamResult<()> {
    match holder {
        KeyHolder::Root { .. } => Ok(()),
        KeyHolder::User(_) => {
            Err(IamError::Denied("Only a key of the tenant's root may import identities.".into()))
        }
    }
}
