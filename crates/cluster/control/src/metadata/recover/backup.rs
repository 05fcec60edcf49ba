//! A verified backup, and the few records that a recovery must know before it changes anything.

use std::path::Path;

use host::records::ClusterRecord;
use kv::control::{self, ControlKind};
use kv::transfer::{Summary, read_record, read_records, verify_file};
use kv::{Entry, KeyRange, KvError};
use membership::nodes::{Node, NodeState};
use membership::version::SPEAKS;
use placement::Layout;
use runtime::disk::Disk;
use serde::Deserialize;
use tenancy::site::SiteRecord;

use super::pair::OtherSiteOfPair;
use crate::metadata::error::MetadataError;

/// See the module.
pub(super) struct BackupFile<'a> {
    pub(super) path: &'a Path,
    pub(super) summary: Summary,
    disk: &'a dyn Disk,
}

/// The field of `/version` that matters here.
#[derive(Deserialize)]
struct Format {
    uses: u32,
}

impl<'a> BackupFile<'a> {
    /// Reads the whole file, and refuses one that is damaged or needs a newer program.
    pub(super) fn verify(disk: &'a dyn Disk, path: &'a Path) -> Result<Self, MetadataError> {
        let backup = Self { path, summary: verify_file(disk, path)?, disk };
        let format = backup.parsed::<Format>(control::VERSION)?;
        match format.filter(|format| format.uses > SPEAKS) {
            Some(Format { uses }) => {
                Err(host::records::RecordError::NewerFormat { used: uses, speaks: SPEAKS }.into())
            }
            None => Ok(backup),
        }
    }

    pub(super) fn cluster(&self) -> &str {
        &self.summary.header.cluster
    }

    pub(super) fn cluster_record(&self) -> Result<ClusterRecord, MetadataError> {
        self.parsed(control::CLUSTER)?.ok_or(MetadataError::NoClusterRecord)
    }

    pub(super) fn layout(&self) -> Result<Layout, MetadataError> {
        Ok(self.parsed(control::LAYOUT)?.unwrap_or_else(Layout::empty))
    }

    /// The other site, if the cluster was paired.
    pub(super) fn other_site(&self) -> Result<Option<OtherSiteOfPair>, MetadataError> {
        Ok(self.parsed::<SiteRecord>(control::SITE)?.map(Into::into))
    }

    /// The machines that belonged to the cluster.
    pub(super) fn machines(&self) -> Result<Vec<Node>, MetadataError> {
        let mut machines = Vec::new();
        for entry in self.records(control::NODE)? {
            machines.push(control::decode::<Node>(&entry.key, &entry.value)?);
        }
        machines.retain(|node| node.state != NodeState::Removed);
        Ok(machines)
    }

    /// All records of a kind.
    pub(super) fn records(&self, kind: ControlKind) -> Result<Vec<Entry>, MetadataError> {
        let prefix = kind.prefix(&[]).map_err(KvError::from)?;
        let mut entries = read_records(self.disk, self.path, &KeyRange::prefix(&prefix))?;
        entries.retain(|entry| control::kind_of(&entry.key) == Some(kind));
        Ok(entries)
    }

    /// The only record of a kind.
    fn parsed<T: serde::de::DeserializeOwned>(
        &self,
        kind: ControlKind,
    ) -> Result<Option<T>, MetadataError> {
        let key = kind.key(&[]).map_err(KvError::from)?;
        let Some(value) = read_record(self.disk, self.path, &key)? else { return Ok(None) };
        let damaged =
            |error| KvError::Corrupt(format!("{}: {error}", key.as_bytes().escape_ascii()));
        Ok(Some(serde_json::from_slice(&value).map_err(damaged)?))
    }
}
