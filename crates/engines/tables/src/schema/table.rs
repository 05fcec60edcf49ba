//! Tables: `/tenants/ACCOUNT/tables/NAME`, JSON. And those that are gone: `/dropped-tables/ID`, empty.

use keys::Generation;
use kv::{Direction, InvalidKey, Key, KeyRange, Kv, KvError, control};
use serde::{Deserialize, Serialize};
use tenancy::TableRef;
use types::{AccountId, TableId, TableName, UnixMillis};

use super::order::{OrderNumber, TakenOrder};
use super::site::SiteMark;
use crate::definition::Definition;
use crate::error::Failure;
use crate::settings::{Changes, Settings};

const TENANTS: &str = "/tenants/";

/// What is recorded of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Table {
    v: u32,
    /// Its id: a table made later under the same name has another.
    pub id: TableId,
    /// When it was made.
    pub created_at_ms: UnixMillis,
    /// Its keys and indexes.
    #[serde(flatten)]
    pub definition: Definition,
    /// What is said of it beside.
    pub settings: Settings,
    /// The generation of its owner's keys that everything is sealed under which is written into it.
    #[serde(default = "first", skip_serializing_if = "is_first")]
    generation: u32,
    /// Set on a paired site, and on a table that a site has set aside. Needs format 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) site: Option<SiteMark>,
    /// The id by which both sites and their clients know it, unless that is `id`. Needs format 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) shared_id: Option<TableId>,
    /// Set if its items are ordered like those of the other site's table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) order: Option<TakenOrder>,
    /// The same for the indexes that were added later.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) order_numbers: Vec<OrderNumber>,
}

fn first() -> u32 {
    1
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde asks for it")]
fn is_first(generation: &u32) -> bool {
    *generation == first()
}

impl Table {
    pub(crate) fn new(
        id: TableId,
        created_at_ms: UnixMillis,
        definition: Definition,
        settings: Settings,
    ) -> Self {
        Self {
            v: control::FORMAT_VERSION,
            id,
            created_at_ms,
            definition,
            settings,
            generation: first(),
            site: None,
            shared_id: None,
            order: None,
            order_numbers: Vec::new(),
        }
    }

    /// The same table, of which this is said.
    pub(crate) fn with(&self, definition: Definition, settings: Settings) -> Self {
        Self { definition, settings, ..self.clone() }
    }

    /// The same table with another mark.
    pub(crate) fn marked(&self, site: Option<SiteMark>) -> Self {
        Self { site, ..self.clone() }
    }

    /// The id that it has on both sites of a pair.
    pub(crate) fn shared_id(&self) -> TableId {
        self.shared_id.unwrap_or(self.id)
    }

    /// Whether its changes go to the log for the standby.
    pub(crate) fn is_forwarded(&self) -> bool {
        self.site == Some(SiteMark::Forwarded)
    }

    /// Whether clients do not see it.
    pub(crate) fn is_hidden(&self) -> bool {
        matches!(self.site, Some(SiteMark::Copying { .. } | SiteMark::Kept))
    }

    /// Passes unless its mark refuses the writes of clients, expiry and jobs.
    pub(crate) fn require_writable(&self) -> Result<(), Failure> {
        if self.site.is_none() || self.is_forwarded() { Ok(()) } else { Err(Failure::ReadOnly) }
    }

    /// The id that clients see: a UUID (version 8) made of the table's id and creation time.
    pub fn uuid(&self) -> String {
        let id = self.shared_id().get();
        let high = id >> 32;
        let middle = (id >> 16) & 0xffff;
        // A UUID has fixed bits for its version and variant.
        let low = (id & 0x0fff) | 0x8000;
        let made = (self.created_at_ms.0 & (u64::MAX >> 2)) | (1 << 63);
        let variant = made >> 48;
        let rest = made & 0xffff_ffff_ffff;
        format!("{high:08x}-{middle:04x}-{low:04x}-{variant:04x}-{rest:012x}")
    }

    /// The settings after `changes` that are made at `now`.
    pub(crate) fn changed(&self, changes: &Changes, now: UnixMillis) -> Settings {
        let mut settings = self.settings.with(changes);
        settings.on_demand_since_ms = match (self.settings.is_on_demand(), settings.is_on_demand())
        {
            (false, true) => Some(now),
            (true, false) => settings.on_demand_since_ms.or(Some(self.created_at_ms)),
            _ => settings.on_demand_since_ms,
        };
        settings
    }

    /// Under which generation of its owner's keys everything is sealed that is written into it.
    pub(crate) fn generation(&self) -> Generation {
        Generation(self.generation)
    }

    /// The same table, with another generation.
    pub(crate) fn sealed_under(&self, generation: Generation) -> Self {
        Self { generation: generation.0, ..self.clone() }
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

/// The key of a table's record.
pub(crate) fn key(table: &TableRef) -> Result<Key, InvalidKey> {
    control::TABLE.key(&[&table.owner, &table.name])
}

/// What the keys of all tables of an account begin with.
pub(crate) fn all_of(owner: AccountId) -> String {
    format!("{TENANTS}{owner}/tables/")
}

/// All tables of an account whose names are behind `after`.
pub(crate) fn behind(
    owner: AccountId,
    after: Option<&TableName>,
) -> Result<Option<KeyRange>, InvalidKey> {
    let all = KeyRange::prefix(&Key::control(&all_of(owner))?);
    Ok(match after {
        None => Some(all),
        Some(name) => all.starting_at(key(&TableRef::new(owner, name.clone()))?.successor()),
    })
}

/// Whether there is any table, whosever it is.
///
/// # Errors
/// Those of the store.
#[runtime::boxed]
pub async fn are_any(records: &dyn Kv) -> Result<bool, KvError> {
    for account in tenancy::account::list(records).await? {
        let all = Key::control(&all_of(account.id)).map(|all| KeyRange::prefix(&all));
        let all = all.map_err(|error| KvError::Corrupt(error.to_string()))?;
        if !records.scan(&all, 1, Direction::Forward).await?.entries.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The name of the table that this key is of.
pub(crate) fn name_of(key: &Key, owner: AccountId) -> Option<TableName> {
    let name = key.as_bytes().strip_prefix(all_of(owner).as_bytes())?;
    TableName::new(std::str::from_utf8(name).ok()?).ok()
}

/// What the keys of all that tenants have begin with.
pub(crate) fn all_tenants() -> Result<Key, InvalidKey> {
    Key::control(TENANTS)
}

/// Which table this key is of, whosever it is.
pub(crate) fn place_of(key: &Key) -> Option<TableRef> {
    let rest = std::str::from_utf8(key.as_bytes().strip_prefix(TENANTS.as_bytes())?).ok()?;
    let owner = rest.split('/').next()?.parse().ok()?;
    Some(TableRef::new(owner, name_of(key, owner)?))
}

/// The id of a table whose record [`Table::decode`] does not know, if that can be seen.
pub(crate) fn id_of(stored: &[u8]) -> Option<TableId> {
    #[derive(Deserialize)]
    struct Known {
        id: TableId,
    }
    serde_json::from_slice(stored).ok().map(|Known { id }| id)
}

const DROPPED: &str = "/dropped-tables/";

/// The key of what remains of a table.
pub(crate) fn dropped(table: TableId) -> Result<Key, InvalidKey> {
    control::DROPPED_TABLE.key(&[&table])
}

/// What the keys of all that remains begin with.
pub(crate) fn all_dropped() -> Result<Key, InvalidKey> {
    Key::control(DROPPED)
}

/// Which table something remains of.
pub(crate) fn dropped_id(key: &Key) -> Option<TableId> {
    let id = key.as_bytes().strip_prefix(DROPPED.as_bytes())?;
    std::str::from_utf8(id).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::definition::{Index, KeyAttribute, KeyKind, Keys, Projected};
    use crate::settings::{Billing, Throughput};

    fn keys(partition: &str, sort: Option<&str>) -> Keys {
        let attribute = |name: &str, kind| KeyAttribute { name: name.to_owned(), kind };
        Keys {
            partition: vec![attribute(partition, KeyKind::String)],
            sort: sort.map(|name| attribute(name, KeyKind::Number)).into_iter().collect(),
        }
    }

    #[test]
    fn the_stored_form_is_golden() {
        let index = |name: &str, number, projected| {
            let name = name.to_owned();
            let is_filling = number == 2;
            Index { name, number, keys: keys("a", None), projected, is_filling }
        };
        let include = Projected::Include(BTreeSet::from(["x".to_owned()]));
        let definition = Definition {
            keys: keys("a", Some("b")),
            local: vec![index("l", 0, Projected::All)],
            global: vec![index("g", 1, Projected::KeysOnly), index("h", 2, include)],
            next_index: 3,
        };
        let billing = Billing::Provisioned(Throughput { reads: 5, writes: 6 });
        let settings = Settings { billing, ..Settings::default() };
        let table = Table::new(TableId::new(0xabc), UnixMillis(5), definition, settings);
        let a = r#""keys":{"partition":{"name":"a","kind":"S"},"sort":null}"#;
        let text = [
            r#"{"v":1,"id":"0000000000000abc","created_at_ms":5,"keys":{"partition":{"name":"a","kind":"S"},"sort":{"name":"b","kind":"N"}},"#,
            &format!(r#""local":[{{"name":"l","number":0,{a},"projected":"all"}}],"#),
            &format!(r#""global":[{{"name":"g","number":1,{a},"projected":"keys_only"}},"#),
            &format!(r#"{{"name":"h","number":2,{a},"projected":{{"include":["x"]}},"is_filling":true}}],"next_index":3,"#),
            r#""settings":{"billing":{"provisioned":{"reads":5,"writes":6}},"#,
            r#""index_throughput":{},"is_protected":false,"expiry":"never","tags":{}}}"#,
        ]
        .concat();
        let stored = table.encode().expect("JSON");
        assert_eq!(String::from_utf8_lossy(&stored), text);
        assert_eq!(Table::decode(text.as_bytes()), Some(table.clone()));
        let later = table.sealed_under(Generation(2));
        let stored = String::from_utf8(later.encode().expect("JSON")).expect("UTF-8");
        assert_eq!(stored, text.replace(r#""tags":{}}}"#, r#""tags":{}},"generation":2}"#));
        assert_eq!(Table::decode(stored.as_bytes()), Some(later));
        assert_eq!(Table::decode(text.replace(r#"{"v":1"#, r#"{"v":2"#).as_bytes()), None);
    }

    #[test]
    fn keys_of_several_attributes_are_stored_as_lists() {
        let mut several = keys("a", Some("b"));
        several.partition.extend(keys("c", None).partition);
        several.sort.extend(keys("a", Some("d")).sort);
        let index = Index {
            name: "g".to_owned(),
            number: 0,
            keys: several,
            projected: Projected::All,
            is_filling: false,
        };
        let (keys, global) = (keys("a", None), vec![index]);
        let definition = Definition { keys, local: Vec::new(), global, next_index: 1 };
        let table = Table::new(TableId::new(0xabc), UnixMillis(5), definition, Settings::default());
        let text = [
            r#""global":[{"name":"g","number":0,"keys":{"#,
            r#""partition":[{"name":"a","kind":"S"},{"name":"c","kind":"S"}],"#,
            r#""sort":[{"name":"b","kind":"N"},{"name":"d","kind":"N"}]},"projected":"all"}],"#,
        ]
        .concat();
        let stored = table.encode().expect("JSON");
        assert!(String::from_utf8_lossy(&stored).contains(&text));
        assert_eq!(Table::decode(&stored), Some(table));
    }

    #[test]
    fn keys_say_whose_table_it_is() {
        let owner = AccountId::new(42).expect("an account");
        let name = TableName::new("Music").expect("a name");
        let key = key(&TableRef::new(owner, name.clone())).expect("a key");
        assert_eq!(key.as_bytes(), b"/tenants/000000000042/tables/Music");
        assert_eq!(name_of(&key, owner), Some(name.clone()));
        assert_eq!(place_of(&key), Some(TableRef::new(owner, name)));
        let id = TableId::new(7);
        assert_eq!(dropped_id(&dropped(id).expect("a key")), Some(id));
    }
}
