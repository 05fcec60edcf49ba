//! Finds pools that are missing. A drive's `format.json` names only its own pool, but each pool stores a list of all.

use std::io;
use std::path::Path;

use crate::drives::{MinioDrives, SYSTEM_FOLDER};
use crate::meta::{bytes_of, field, next};

/// Format 1 and version 1, in 16 bits each.
const HEADER: &[u8] = &[1, 0, 1, 0];

/// One pool's copy of `pool.bin`.
struct PoolList {
    date_ns: u64,
    /// Each pool as it stood on MinIO's command line.
    arguments: Vec<String>,
}

/// The result of comparing the pools here with MinIO's list.
pub(crate) enum PoolCheck {
    Complete,
    /// Old releases kept no list.
    Unlisted,
    Incomplete(String),
}

impl MinioDrives {
    pub(crate) fn check_pools(&self, pools_here: usize) -> PoolCheck {
        let mut lists = Vec::new();
        let mut failure = None;
        for pool in 0..pools_here {
            match self.pool_list(pool) {
                Ok(list) => lists.extend(list),
                Err(error) => failure = Some(error),
            }
        }
        let Some(newest) = lists.iter().max_by_key(|list| list.date_ns) else {
            return failure.map_or(PoolCheck::Unlisted, |error| {
                PoolCheck::Incomplete(format!(
                    "a pool may be missing, because MinIO's list of pools cannot be read: {error}"
                ))
            });
        };
        // The list has no ids, and mount points change, so only the count can be compared. A pool that has left the
        // deployment keeps an outdated list, and must not stand in for a missing one.
        let retired = lists.iter().filter(|list| list.arguments != newest.arguments).count();
        let found = pools_here - retired;
        if found >= newest.arguments.len() {
            return PoolCheck::Complete;
        }
        PoolCheck::Incomplete(format!(
            "these drives are only {found} of MinIO's {} pools ({}), so objects are missing that cannot be named: \
             mount and name the drives of all pools",
            newest.arguments.len(),
            newest.arguments.join(", ")
        ))
    }

    fn pool_list(&self, pool: usize) -> io::Result<Option<PoolList>> {
        let mut drives = self.all_drives();
        drives.retain(|&index| self.sets[self.drives[index].set].pool == pool);
        let path = Path::new(SYSTEM_FOLDER).join("pool.bin");
        let Some(versions) = self.versions_at(&path, &drives) else { return Ok(None) };
        let date_ns = versions.iter().flatten().next().map_or(0, |it| it.facts.date_ns);
        let arguments = parse_arguments(&self.read_current(versions)?)
            .ok_or_else(|| io::Error::other("it has an unknown form"))?;
        Ok(Some(PoolList { date_ns, arguments }))
    }
}

fn parse_arguments(file: &[u8]) -> Option<Vec<String>> {
    let record = next(&mut file.strip_prefix(HEADER)?)?;
    let mut arguments = Vec::new();
    for pool in field(&record, "pls")?.as_array()? {
        arguments.push(String::from_utf8_lossy(bytes_of(field(pool, "cl")?)?).into_owned());
    }
    Some(arguments)
}
