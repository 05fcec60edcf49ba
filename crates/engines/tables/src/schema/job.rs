//! What is still to be done for indexes that came or went while their table was there: `/table-indexes/ID/NUMBER`, JSON.

use kv::{InvalidKey, Key, control};
use serde::{Deserialize, Serialize};
use tenancy::TableRef;
use types::{AccountId, Revision, TableId, TableName};

use crate::error::Failure;

const ALL: &str = "/table-indexes/";

/// What is to be done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Work {
    /// Items that were there before it are added.
    Fill,
    /// Its entries are removed.
    Drop,
    /// Items whose time has come are removed, for as long as the table wants it.
    Expire,
    /// Changes that a stream has told long enough are forgotten. The number is then that of the stream.
    Trim,
}

/// A job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Job {
    v: u32,
    owner: AccountId,
    table: String,
    pub(crate) work: Work,
    /// The last item that was added, as the hexadecimal digits of its key.
    after: Option<String>,
    /// The commit that began it; `None` when it is that of this record.
    pub(crate) since: Option<Revision>,
}

impl Job {
    pub(crate) fn new(table: &TableRef, work: Work) -> Self {
        let (owner, table) = (table.owner, table.name.to_string());
        Self { v: control::FORMAT_VERSION, owner, table, work, after: None, since: None }
    }

    /// Of which table.
    pub(crate) fn table(&self) -> Option<TableRef> {
        Some(TableRef::new(self.owner, TableName::new(&self.table).ok()?))
    }

    /// Behind which item to go on.
    pub(crate) fn after(&self) -> Option<Vec<u8>> {
        types::hex::decode(self.after.as_ref()?)
    }

    /// The same, behind this item.
    pub(crate) fn behind(&self, item: &Key, since: Revision) -> Self {
        let after = types::hex::encode(item.as_bytes());
        Self { after: Some(after), since: Some(since), ..self.clone() }
    }

    /// What comes after it.
    pub(crate) fn then(&self, work: Work) -> Self {
        Self { work, after: None, since: None, ..self.clone() }
    }

    /// As it is stored.
    pub(crate) fn encode(&self) -> Result<Vec<u8>, Failure> {
        control::encode(self).map_err(|_| Failure::Damaged)
    }

    /// `None` when it is damaged, or newer than this program.
    pub(crate) fn decode(stored: &[u8]) -> Option<Self> {
        control::parse(stored)
    }
}

/// The key of an index's job.
pub(crate) fn key(table: TableId, index: u16) -> Result<Key, InvalidKey> {
    control::TABLE_JOB.key(&[&table, &index])
}

/// What the keys of all jobs begin with.
pub(crate) fn all() -> Result<Key, InvalidKey> {
    Key::control(ALL)
}

/// Which index a job is of.
pub(crate) fn index_of(key: &Key) -> Option<(TableId, u16)> {
    let name = std::str::from_utf8(key.as_bytes().strip_prefix(ALL.as_bytes())?).ok()?;
    let (table, index) = name.split_once('/')?;
    Some((table.parse().ok()?, index.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_golden() {
        let owner = AccountId::new(42).expect("an account");
        let table = TableRef::new(owner, TableName::new("Music").expect("a name"));
        let item = Key::control("/a").expect("a key");
        let job = Job::new(&table, Work::Fill).behind(&item, Revision(5));
        let text = r#"{"v":1,"owner":"000000000042","table":"Music","work":"fill","after":"2f61","since":5}"#;
        let stored = job.encode().expect("JSON");
        assert_eq!(String::from_utf8_lossy(&stored), text);
        assert_eq!(Job::decode(text.as_bytes()), Some(job.clone()));
        assert_eq!((job.table(), job.after()), (Some(table), Some(b"/a".to_vec())));
        let key = key(TableId::new(7), 3).expect("a key");
        assert_eq!(index_of(&key), Some((TableId::new(7), 3)));
    }
}
