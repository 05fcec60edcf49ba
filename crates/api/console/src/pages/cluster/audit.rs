//! The destination of this machine's audit log, and the last entries if that is a file.

use std::io;
use std::path::Path;
use std::time::Duration;

use runtime::disk::Disk;
use serde_json::{Value, json};

use crate::config::{AuditFile, AuditPlace};
use crate::reply::{Outcome, Reply};
use crate::visit::Visit;

/// The end of the file that the page searches.
const TAIL_BYTES: u64 = 1 << 20;
const ENTRIES_MAX: usize = 100;
const READ_WAIT: Duration = Duration::from_secs(5);

pub(super) async fn show(visit: &Visit) -> Outcome {
    let search = visit.query.text("search").trim();
    let mut data = json!({ "log": null, "search": search, "entries": null, "read_error": null });
    if let Some(log) = &visit.config.audit_log {
        let (kind, place) = match &log.place {
            AuditPlace::File(file) => ("file", file.path.display().to_string()),
            AuditPlace::Stream(name) => ("stream", name.clone()),
            AuditPlace::Webhook(origin) => ("webhook", origin.clone()),
        };
        data["log"] = json!({
            "kind": kind,
            "place": place,
            "has_all_events": log.has_all_events,
            "tail_bytes": TAIL_BYTES,
            "entries_max": ENTRIES_MAX,
        });
        if let AuditPlace::File(file) = &log.place {
            match recent(visit, file, search).await {
                Ok(entries) => data["entries"] = entries.into(),
                Err(error) => data["read_error"] = error.to_string().into(),
            }
        }
    }
    Reply::page("cluster/audit.html", data)
}

async fn recent(visit: &Visit, file: &AuditFile, search: &str) -> io::Result<Vec<Value>> {
    let disk = file.disk.clone();
    let path = file.path.clone();
    let search = search.to_lowercase();
    let read = file.pool.run(move || tail(&*disk, &path).map(|tail| entries(&tail, &search)));
    let answer = runtime::timeout(&*visit.config.control.runtime.clock, READ_WAIT, read).await;
    let answer = answer.ok_or_else(|| io::Error::other("the disk did not answer in time"))?;
    answer.map_err(io::Error::other)?
}

fn tail(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    let file = disk.open(path, false)?;
    let len_bytes = file.len()?;
    let start = len_bytes.saturating_sub(TAIL_BYTES);
    let mut bytes = vec![0; usize::try_from(len_bytes - start).map_err(io::Error::other)?];
    file.read_exact_at(&mut bytes, start)?;
    Ok(bytes)
}

/// The newest first. The first and the last line may be cut off, and are then no JSON.
fn entries(tail: &[u8], search: &str) -> Vec<Value> {
    let text = String::from_utf8_lossy(tail);
    let lines = text.lines().rev().filter(|line| line.to_lowercase().contains(search));
    let parsed = lines.filter_map(|line| serde_json::from_str::<Value>(line).ok());
    parsed.filter(|entry| entry["time"].is_string()).take(ENTRIES_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cut_lines_are_left_out_and_the_newest_comes_first() {
        let tail = "t\":\"a\"}\n{\"time\":\"1\",\"x\":\"Ann\"}\n{\"time\":\"2\"}\n{\"time\":\"3";
        let times = |search| {
            Vec::from_iter(
                entries(tail.as_bytes(), search).into_iter().map(|it| it["time"].clone()),
            )
        };
        assert_eq!(times(""), ["2", "1"]);
        assert_eq!(times("ann"), ["1"]);
    }
}
