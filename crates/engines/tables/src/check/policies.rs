//! Resource policies: each decodes, parses and belongs to the table of its name.

use kv::{Cursor, KeyRange, KvError, control};
use tenancy::TableRef;
use tenancy::policy::{Policy, PolicyKind};
use tenancy::sharing::TablePolicy;
use types::TableName;

use super::{Checker, ProblemKind};
use crate::schema::table;

impl Checker<'_> {
    pub(super) async fn policies(&mut self) -> Result<(), KvError> {
        let all = control::TABLE_POLICY.prefix(&[])?;
        let mut records = Cursor::new(self.reader, KeyRange::prefix(&all));
        while let Some(entry) = records.next().await? {
            let path = entry.key.as_bytes().strip_prefix(all.as_bytes()).unwrap_or_default();
            let Some(place) = place_of(path) else {
                let key = entry.key.as_bytes().escape_ascii();
                self.problem(ProblemKind::Key, None, format!("{key} names no table."));
                continue;
            };
            let record = control::parse::<TablePolicy>(&entry.value);
            let record =
                record.filter(|it| Policy::parse(&it.policy.text, PolicyKind::Table).is_ok());
            let found = self.reader.get(&table::key(&place)?).await?;
            let message = match (record, found.map(|found| table::id_of(&found.value))) {
                (_, None) => "It has a resource policy, but does not exist.",
                (None, _) => "Its resource policy cannot be read, and denies everything.",
                (Some(record), Some(Some(id))) if record.table != id => {
                    "Its resource policy belongs to an earlier table of this name."
                }
                _ => continue,
            };
            self.problem(ProblemKind::Policy, Some(&place), message);
        }
        Ok(())
    }
}

/// From `ACCOUNT/NAME`.
fn place_of(path: &[u8]) -> Option<TableRef> {
    let (owner, name) = std::str::from_utf8(path).ok()?.split_once('/')?;
    Some(TableRef::new(owner.parse().ok()?, TableName::new(name).ok()?))
}
