//! The memory of imports: `/imported-identities/{account}/{kind}/{name}`.
//!
//! Only an import writes these records. No other operation needs to know them, and neither does version 0.3: the next
//! import finds a change or a removal by comparing the identity with its record.

use std::collections::BTreeMap;

use kv::{Cursor, KvError, control};
use serde::{Deserialize, Serialize};
use tenancy::action::iam::IamAction;
use tenancy::holdings;
use types::UnixMillis;

use crate::{Actor, Iam, IamError, IamResult, KeyHolder, validation};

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
    /// Set while an import changes the entry in several commits.
    pub is_unfinished: bool,
    /// The deployment id of the MinIO that the entry came from, if the import named it.
    pub source: Option<String>,
    /// Only for [`ImportedKind::Export`]: the time up to which it had that MinIO's changes.
    pub as_of_ms: Option<UnixMillis>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ImportRecord {
    v: u32,
    entry: ImportedName,
    mark: ImportMark,
}

impl ImportMark {
    /// Whether an import has set the identity's state, or has begun to.
    pub fn has_state(&self) -> bool {
        self.fingerprint.is_some() || self.is_unfinished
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
            Self::Key => "key",
        }
    }

    /// The entry of this kind that has `name`.
    pub fn named(self, name: &str) -> ImportedName {
        ImportedName { kind: self, name: name.to_owned() }
    }
}

impl Iam {
    /// All entries that imports have brought into the actor's tenant. Only root may read them.
    #[runtime::boxed]
    pub async fn import_marks(
        &self,
        actor: &Actor,
    ) -> IamResult<BTreeMap<ImportedName, ImportMark>> {
        require_root(&self.read_holder(actor, IamAction::ListAccessKeys, None).await?)?;
        let range = holdings::range_of(control::IMPORTED_IDENTITY, actor.account())?;
        let mut cursor = Cursor::live(&*self.kv, range);
        let mut marks = BTreeMap::new();
        while let Some(found) = cursor.next().await? {
            let record: ImportRecord = control::decode(&found.key, &found.value)?;
            marks.insert(record.entry, record.mark);
        }
        Ok(marks)
    }

    /// Stores the mark of one entry. It needs a key of root without limits, as the import of any key does.
    #[runtime::boxed]
    pub async fn put_import_mark(
        &self,
        actor: &Actor,
        entry: &ImportedName,
        mark: &ImportMark,
    ) -> IamResult<()> {
        validation::name("name", &entry.name, 128)?;
        let key =
            control::IMPORTED_IDENTITY.key(&[&actor.account(), &entry.kind.word(), &entry.name]);
        let key = &key.map_err(KvError::from)?;
        let record =
            &ImportRecord { v: control::FORMAT_VERSION, entry: entry.clone(), mark: mark.clone() };
        self.retry(actor, &|| {
            Box::pin(async move {
                let mut tx = self.begin(actor).await?;
                require_root(&tx.holder_to_change(IamAction::ListAccessKeys, None).await?)?;
                tx.batch.put(key.clone(), control::encode(record)?);
                tx.commit().await
            })
        })
        .await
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
