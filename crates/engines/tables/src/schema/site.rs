//! The records of tables on a paired site, all JSON and of format 4: the mark in each table's record, `/site-tables`, and
//! `/kept-tables/ID`. [`crate::engine::site`] explains their use.

use kv::control::{self, FORMAT_VERSION};
use kv::{Key, Kv, KvError};
use serde::{Deserialize, Serialize};
use types::{AccountId, Revision, TableId, TableName, UnixMillis};

/// The name of each hidden table begins with this, and goes on with a random number. Only the mark hides a table.
pub(crate) const HIDDEN_PREFIX: &str = ".site.";

/// What a pair of sites does with one table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum SiteMark {
    /// It takes writes, and adds them to the log for the standby.
    Forwarded,
    /// Only the primary's log changes it.
    ReadOnly,
    /// It is a hidden part of a fresh copy, and gets this name and this period of recovery when that is complete.
    Copying { name: TableName, recovery_days: Option<u8> },
    /// It was set aside, and is hidden.
    Kept,
    /// It was set aside, and an operator has given it a name under which clients read it.
    Shown,
}

/// What may commit in the tables of a site.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableMode {
    /// Everything; nothing is logged.
    #[default]
    Alone,
    /// Everything; it is logged for the standby.
    Leading,
    /// No change that clients would see.
    Frozen,
    /// Only the changes of the primary.
    Following,
}

impl TableMode {
    /// The mark of ordinary tables in this mode.
    pub(crate) fn mark(self) -> Option<SiteMark> {
        match self {
            Self::Alone => None,
            Self::Leading => Some(SiteMark::Forwarded),
            Self::Frozen | Self::Following => Some(SiteMark::ReadOnly),
        }
    }

    pub(crate) fn takes_writes(self) -> bool {
        matches!(self, Self::Alone | Self::Leading)
    }
}

/// `/site-tables`. An unpaired cluster has none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SiteState {
    v: u32,
    pub(crate) mode: TableMode,
    /// Whether all tables have the mark of the mode.
    pub(crate) is_marked: bool,
    /// Set from the end of following until `is_marked`: no job here would finish the primary's restores and deletions.
    pub(crate) drops_unfinished: bool,
    /// Kept after leading, until the tables follow another log: it tells which changes were never sent.
    pub(crate) log: Option<OwnLog>,
    /// Set from the beginning of following until the site takes writes.
    pub(crate) replica: Option<Replica>,
    /// While the site follows: the other site's streams lack its records up to this revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unshared_through: Option<Revision>,
}

impl Default for SiteState {
    fn default() -> Self {
        Self {
            v: FORMAT_VERSION,
            mode: TableMode::Alone,
            is_marked: true,
            drops_unfinished: false,
            log: None,
            replica: None,
            unshared_through: None,
        }
    }
}

impl SiteState {
    pub(crate) fn key() -> Result<Key, KvError> {
        Ok(control::SITE_TABLES.key(&[])?)
    }

    pub(crate) async fn read(kv: &dyn Kv) -> Result<Option<(Self, Revision)>, KvError> {
        control::read(kv, &Self::key()?).await
    }
}

/// The log that a site writes while it leads. Each period of leading has its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnLog {
    /// Random.
    pub id: u64,
    /// All its commits have higher revisions.
    pub start: Revision,
    /// It has every commit above this revision. The others may be trimmed.
    pub floor: Revision,
    /// How far the tables had followed the former primary when it began.
    pub base: Option<LogPosition>,
    /// A position that the standby has reported. Up to there it has this site's history, even after a restore of either.
    pub confirmed: Option<LogPosition>,
    /// What clients would miss at the standby.
    #[serde(default, skip_serializing_if = "StandbyTables::is_default")]
    pub standby: StandbyTables,
}

/// Whose order of scans the tables of a standby have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OrderSharing {
    /// Each site has its own, as in format 4.
    #[default]
    Separate,
    /// They have the primary's. Both sites use format 5.
    Shared,
}

impl OrderSharing {
    /// Whether each site has its own order.
    pub fn is_separate(&self) -> bool {
        *self == Self::Separate
    }
}

/// What a primary has learnt about its standby's tables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyTables {
    /// Their order.
    pub order: OrderSharing,
    /// Their streams lack the commits up to this revision, which a fresh copy has brought. The highest revision stands for
    /// a copy that is under way.
    pub copied_through: Option<Revision>,
}

impl StandbyTables {
    /// The same after a status of the standby.
    #[must_use]
    pub fn after(self, replica: &Replica) -> Self {
        const UNDER_WAY: Option<Revision> = Some(Revision(u64::MAX));
        let copied_through = match replica.position {
            _ if replica.copy.is_some() => UNDER_WAY,
            Some(position) if self.copied_through == UNDER_WAY => Some(position.through),
            _ => self.copied_through,
        };
        Self { order: replica.order, copied_through }
    }

    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// A place in the history of a primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPosition {
    /// The id of its log.
    pub log: u64,
    /// The pair's number `copy`.
    pub copy: u64,
    /// The primary's revision up to which all commits are applied.
    pub through: Revision,
}

/// How far a standby has followed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    /// Of the tables that clients see. `None` until they have followed any log.
    pub position: Option<LogPosition>,
    /// Records of the primary that the last complete copy lacks, because they are damaged there.
    pub unreadable: u64,
    /// The copy that will replace these tables.
    pub copy: Option<FreshCopy>,
    /// That of the tables that clients see.
    #[serde(default, skip_serializing_if = "OrderSharing::is_separate")]
    pub order: OrderSharing,
}

impl Replica {
    /// Where the primary's next commits go on.
    pub fn receiving(&self) -> Option<LogPosition> {
        self.copy.as_ref().map(|copy| copy.position).or(self.position)
    }

    /// The order of the tables that receive.
    pub fn receiving_order(&self) -> OrderSharing {
        self.copy.as_ref().map_or(self.order, |copy| copy.order)
    }
}

/// A copy of all tables into hidden ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FreshCopy {
    /// Random; part of the hidden names.
    pub id: u64,
    /// How far the hidden tables have followed the log.
    pub position: LogPosition,
    /// What comes next.
    pub stage: CopyStage,
    /// The items that have arrived, without those of the log.
    pub items: u64,
    /// The primary's damaged records that were passed.
    pub unreadable: u64,
    /// What the tables that it replaces may have, and the primary not.
    pub unsent: Unsent,
    /// That of the hidden tables.
    #[serde(default, skip_serializing_if = "OrderSharing::is_separate")]
    pub order: OrderSharing,
}

/// The next step of a [`FreshCopy`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyStage {
    /// The primary reads its tables, from this place on.
    Reading(Option<CopyCursor>),
    /// All was read by this revision of the primary. The copy is consistent when it has followed the log so far.
    CatchingUp(Revision),
    /// The former tables are removed or set aside.
    Retiring,
    /// The hidden tables get their names.
    Revealing,
}

/// A place in a table of the primary whose definition has been sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyCursor {
    pub(crate) owner: AccountId,
    pub(crate) name: TableName,
    pub(crate) id: TableId,
    /// The position of the last item that was sent, in hexadecimal digits.
    pub(crate) after: Option<String>,
}

/// The changes of a site's tables that its primary may lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unsent {
    /// None: the tables are an earlier state of the primary's.
    Nothing,
    /// Those in the site's own log above this revision.
    After(Revision),
    /// Any.
    Unknown,
}

/// `/kept-tables/ID`: a table that was set aside.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptTable {
    pub(crate) v: u32,
    /// Its id at this site.
    pub id: TableId,
    /// Its tenant. The standby keeps the record of a deleted tenant while this field names it.
    pub account: AccountId,
    /// The name that it had.
    pub name: TableName,
    /// The name of its record.
    pub stored_as: TableName,
    /// Whether clients can read it under `stored_as`.
    pub is_shown: bool,
    /// Why it was set aside.
    pub cause: KeepCause,
    /// When.
    pub kept_at_ms: UnixMillis,
}

impl KeptTable {
    pub(crate) fn key(id: TableId) -> Result<Key, KvError> {
        Ok(control::KEPT_TABLE.key(&[&id])?)
    }
}

/// Why a table was set aside.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeepCause {
    /// The primary deleted it.
    Deleted,
    /// It may have changes that the primary lacks.
    Unsent,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_forms_are_golden() {
        let position = LogPosition { log: 7, copy: 2, through: Revision(9) };
        let copy = FreshCopy {
            id: 3,
            position,
            stage: CopyStage::CatchingUp(Revision(11)),
            items: 5,
            unreadable: 0,
            unsent: Unsent::After(Revision(4)),
            order: OrderSharing::Separate,
        };
        let state = SiteState {
            mode: TableMode::Following,
            log: Some(OwnLog {
                id: 1,
                start: Revision(2),
                floor: Revision(3),
                base: None,
                confirmed: None,
                standby: StandbyTables::default(),
            }),
            replica: Some(Replica { copy: Some(copy), ..Replica::default() }),
            ..SiteState::default()
        };
        let text = [
            r#"{"v":1,"mode":"following","is_marked":true,"drops_unfinished":false,"#,
            r#""log":{"id":1,"start":2,"floor":3,"base":null,"confirmed":null},"#,
            r#""replica":{"position":null,"unreadable":0,"copy":{"id":3,"#,
            r#""position":{"log":7,"copy":2,"through":9},"stage":{"catching_up":11},"#,
            r#""items":5,"unreadable":0,"unsent":{"after":4}}}}"#,
        ]
        .concat();
        assert_eq!(String::from_utf8_lossy(&control::encode(&state).expect("JSON")), text);
        assert_eq!(control::parse(text.as_bytes()), Some(state));

        let name = TableName::new("Music").expect("a name");
        let mark = SiteMark::Copying { name, recovery_days: Some(35) };
        let text = r#"{"copying":{"name":"Music","recovery_days":35}}"#;
        assert_eq!(serde_json::to_string(&mark).expect("JSON"), text);
    }
}
