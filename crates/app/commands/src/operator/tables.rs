//! The replies of the operators' commands as tables.

use std::fmt::{self, Write as _};

use control::encryption::kms::{KmsKeyInfo, RewrappedKeys};
use control::encryption::rewrite::RewriteStatus;
use control::encryption::rotations::RotationInfo;
use control::encryption::sealing::SealingStatus;
use control::identities::keys::{KeyInfo, NewKey};
use control::process::clock::ClockStatus;
use control::tenants::TenantInfo;
use control::topology::classes::{BucketClass, ClassInfo};
use control::topology::drives::{ChangedDrive, DriveInfo, NewDrive, TieredDrive};
use control::topology::nodes::{ChangedNode, ListedNode, NodeInfo, NodeWithDrives};
use control::topology::tokens::{NewToken, RevokedToken, TokenInfo};
use control::topology::upgrade::{NodeVersion, UpgradeStatus};
use serde::Serialize;
use types::UnixMillis;
use types::units::ByteSize;

use crate::output::{Render, cell, printable};

/// Stands for a tenant's root in place of a user. No user's name has parentheses.
const ROOT: &str = "(root)";

/// A reply that is one row of a table.
pub(crate) trait Row: Serialize {
    /// The column headings and cells, the same columns for every value.
    fn cells(&self) -> Vec<(&'static str, String)>;

    /// A warning to print below a list.
    fn warning(&self) -> Option<String> {
        None
    }
}

/// Implements [`Row`] with one column for each of the fields.
macro_rules! columns {
    ($reply:ty: $($field:ident),+) => {
        impl Row for $reply {
            fn cells(&self) -> Vec<(&'static str, String)> {
                vec![$(readable(stringify!($field), cell(&self.$field))),+]
            }
        }
    };
}
pub(super) use columns;

/// Shows a field in bytes as a size, and one in Unix milliseconds as a date. The heading loses the unit.
pub(super) fn readable(field: &'static str, cell: String) -> (&'static str, String) {
    let number = cell.parse::<u64>().ok();
    let date = |ms: u64| UnixMillis(ms).to_rfc3339_seconds();
    match (field.strip_suffix("_bytes"), field.strip_suffix("_ms")) {
        (Some(heading), _) => (heading, number.map_or(cell, |bytes| ByteSize(bytes).to_string())),
        (_, Some(heading)) => (heading, number.and_then(date).unwrap_or(cell)),
        _ => (field, cell),
    }
}

columns!(NodeInfo: id, state, zone, roles, urls);
columns!(NodeVersion: id, name, speaks);
columns!(UpgradeStatus: cluster, possible);
columns!(SealingStatus: began_at_ms, ended_at_ms, examined, sealed_versions, sealed_bytes, failed);
columns!(RewriteStatus: began_at_ms, ended_at_ms, examined, rewritten_versions, rewritten_bytes, failed, open_uploads);
columns!(TieredDrive: id, tier);
columns!(ChangedDrive: id, wanted);
columns!(NewDrive: id, node, wanted, path);
columns!(TokenInfo: id, label, expires_at_ms, used_by);
columns!(RevokedToken: revoked);
columns!(BucketClass: bucket, class);
columns!(KmsKeyInfo: name, tenant, is_enabled, created_at_ms);
columns!(RewrappedKeys: bucket_keys, wrapped_by);
columns!(RotationInfo: of, state, began_at_ms);
columns!(ClockStatus: now_ms, certain_ms, is_believed);

impl Row for DriveInfo {
    fn cells(&self) -> Vec<(&'static str, String)> {
        vec![
            ("id", cell(&self.id)),
            ("node", cell(&self.node)),
            ("wanted", cell(&self.wanted)),
            ("state", cell(&self.state)),
            readable("used_bytes", cell(&self.used_bytes)),
            readable("capacity_bytes", cell(&self.capacity_bytes)),
            ("path", cell(&self.path)),
            ("tier", cell(&self.tier)),
            readable("free_bytes", cell(&self.free_bytes)),
        ]
    }

    fn warning(&self) -> Option<String> {
        self.replacement_warning()
    }
}

impl Row for ClassInfo {
    fn cells(&self) -> Vec<(&'static str, String)> {
        vec![
            ("name", cell(&self.name)),
            ("geometry", cell(&self.geometry)),
            ("follows_drives", cell(&self.follows_drives)),
            ("tier", cell(&self.tier)),
        ]
    }

    fn warning(&self) -> Option<String> {
        self.note.clone()
    }
}

impl Row for ListedNode {
    fn cells(&self) -> Vec<(&'static str, String)> {
        let mut cells = self.node.cells();
        cells.insert(2, ("is_up", cell(&self.is_up)));
        cells
    }
}

impl Row for TenantInfo {
    fn cells(&self) -> Vec<(&'static str, String)> {
        vec![
            ("tenant", cell(&self.tenant)),
            ("name", cell(&self.name)),
            readable("created_at_ms", cell(&self.created_at_ms)),
            ("acls", if self.uses_acls { "on" } else { "off" }.to_owned()),
            ("has_limit", cell(&self.limit.is_some())),
            ("email", cell(&self.email)),
        ]
    }
}

impl Render for TenantInfo {
    fn render(&self, out: &mut String) -> fmt::Result {
        table([self], out)?;
        self.limit.iter().try_for_each(|limit| document("Limit", limit, out))
    }
}

impl Row for KeyInfo {
    fn cells(&self) -> Vec<(&'static str, String)> {
        vec![
            ("id", self.id.clone()),
            ("tenant", cell(&self.tenant)),
            ("label", cell(&self.label)),
            ("is_disabled", cell(&self.is_disabled)),
            readable("created_at_ms", cell(&self.created_at_ms)),
            ("user", self.user.clone().unwrap_or_else(|| ROOT.to_owned())),
            readable("last_used_at_ms", cell(&self.last_used_at_ms)),
            readable("expires_at_ms", cell(&self.expires_at_ms)),
        ]
    }
}

/// Writes a policy's text under a heading.
pub(super) fn document(heading: &str, text: &str, out: &mut String) -> fmt::Result {
    writeln!(out, "\n{heading}:")?;
    text.trim().lines().try_for_each(|line| writeln!(out, "{}", printable(line)))
}

/// Implements [`Render`] as a table of one row.
macro_rules! single_rows {
    ($($reply:ty),+) => {$(
        impl Render for $reply {
            fn render(&self, out: &mut String) -> fmt::Result {
                table([self], out)
            }
        }
    )+};
}

single_rows!(RewriteStatus, SealingStatus, NodeInfo, RevokedToken, BucketClass, ClockStatus);
single_rows!(KmsKeyInfo, RewrappedKeys);

impl<R: Row> Render for Vec<R> {
    fn render(&self, out: &mut String) -> fmt::Result {
        table(self, out)?;
        self.iter()
            .filter_map(Row::warning)
            .try_for_each(|text| writeln!(out, "\nWarning: {text}."))
    }
}

impl Render for NodeWithDrives {
    fn render(&self, out: &mut String) -> fmt::Result {
        table([&self.listed], out)?;
        writeln!(out)?;
        table(&self.drives, out)
    }
}

impl Render for UpgradeStatus {
    fn render(&self, out: &mut String) -> fmt::Result {
        table([self], out)?;
        let Self { cluster, possible, .. } = self;
        match cluster < possible {
            true => writeln!(
                out,
                "\nThe cluster uses format {cluster}. `undercroft upgrade finalize` switches it to format {possible}. After that, you cannot roll back to the previous release."
            ),
            false => writeln!(
                out,
                "\nThe cluster uses format {cluster}, the newest that all its machines support."
            ),
        }?;
        if *possible >= 2 {
            writeln!(
                out,
                "From format 2 on, no new object can be read without the keyring: keep a copy (`undercroft key save FILE`)."
            )?;
        }
        if self.unseen_gateways > 0 {
            let count = self.unseen_gateways;
            writeln!(
                out,
                "\nGateways of unknown version on the metadata store: {count}. Stop or upgrade them."
            )?;
        }
        if !self.nodes.is_empty() {
            writeln!(out)?;
        }
        table(&self.nodes, out)
    }
}

impl Render for ChangedNode {
    fn render(&self, out: &mut String) -> fmt::Result {
        row_with_note(&self.node, self.note.as_deref(), out)
    }
}

impl Render for ChangedDrive {
    fn render(&self, out: &mut String) -> fmt::Result {
        row_with_note(self, self.note.as_deref(), out)?;
        if self.wanted.is_none() {
            writeln!(
                out,
                "\nTake its directory out of --data; a start ignores it. To use this drive again, or a new disk in \
                 its place, run `undercroft drive add DIR`."
            )?;
        }
        Ok(())
    }
}

impl Render for TieredDrive {
    fn render(&self, out: &mut String) -> fmt::Result {
        row_with_note(self, self.note.as_deref(), out)
    }
}

impl Render for NewDrive {
    fn render(&self, out: &mut String) -> fmt::Result {
        row_with_note(self, Some(&self.note), out)
    }
}

impl Render for NewToken {
    fn render(&self, out: &mut String) -> fmt::Result {
        writeln!(out, "{}", self.token)
    }
}

impl Render for NewKey {
    fn render(&self, out: &mut String) -> fmt::Result {
        writeln!(out, "Tenant:             {}", self.tenant)?;
        writeln!(out, "User:               {}", self.user.as_deref().unwrap_or(ROOT))?;
        writeln!(out, "Access key:         {}", self.access_key_id)?;
        writeln!(out, "Secret access key:  {}", self.secret_access_key)?;
        writeln!(out, "Bearer token:       {}", self.bearer_token)?;
        writeln!(out, "\nKeep them now: they cannot be shown again.")
    }
}

fn row_with_note(row: &impl Row, note: Option<&str>, out: &mut String) -> fmt::Result {
    table([row], out)?;
    note.map_or(Ok(()), |note| writeln!(out, "\n{note}"))
}

/// Writes aligned columns under their headings, and nothing without rows.
pub(super) fn table<'a, R: Row + 'a>(
    rows: impl IntoIterator<Item = &'a R>,
    out: &mut String,
) -> fmt::Result {
    let mut lines: Vec<Vec<String>> = Vec::new();
    for row in rows {
        let (headings, cells): (Vec<_>, _) = row.cells().into_iter().unzip();
        if lines.is_empty() {
            lines.push(headings.into_iter().map(str::to_uppercase).collect());
        }
        lines.push(cells);
    }
    let width =
        |column: usize| lines.iter().filter_map(|line| line.get(column)).map(String::len).max();
    let widths: Vec<usize> = (0..).map_while(width).collect();
    for line in &lines {
        let padded =
            line.iter().zip(&widths).map(|(cell, width)| format!("{:width$}", printable(cell)));
        writeln!(out, "{}", padded.collect::<Vec<_>>().join("  ").trim_end())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Serialize)]
    struct Sample {
        id: u32,
        is_up: Option<bool>,
        urls: Option<[&'static str; 2]>,
    }

    columns!(Sample: id, is_up, urls);

    #[test]
    fn sizes_and_times_are_readable() {
        let column = |field, cell: &str| readable(field, cell.to_owned());
        assert_eq!(column("used_bytes", "1536"), ("used", "1.5 KiB".to_owned()));
        assert_eq!(
            column("began_at_ms", "86400999"),
            ("began_at", "1970-01-02T00:00:00Z".to_owned())
        );
        assert_eq!(column("began_at_ms", "-"), ("began_at", "-".to_owned()));
    }

    #[test]
    fn lists_are_aligned_tables() {
        let text = |rows: Vec<Sample>| {
            let mut text = String::new();
            rows.render(&mut text).expect("written");
            text
        };
        let rows = vec![
            Sample { id: 7, is_up: Some(true), urls: Some(["a", "b"]) },
            Sample { id: 100, is_up: None, urls: None },
        ];
        assert_eq!(text(rows), "ID   IS_UP  URLS\n7    yes    a,b\n100  -      -\n");
        assert_eq!(text(Vec::new()), "");
    }
}
