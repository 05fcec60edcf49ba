//! What a running server answered, for people: tables, and the cluster's status in a few lines.

use std::fmt::Write as _;

use serde_json::Value;

/// A value in a table.
pub(super) fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::Bool(is) => if *is { "yes" } else { "no" }.to_owned(),
        Value::String(text) if text.is_empty() => "-".to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(all) => all.iter().map(cell).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

/// Rows with these columns, as far as any row has them.
pub(super) fn table(rows: &[Value], columns: &[&str]) -> String {
    let columns: Vec<&&str> =
        columns.iter().filter(|name| rows.iter().any(|row| row.get(**name).is_some())).collect();
    let cells = rows.iter().map(|row| columns.iter().map(|name| cell(&row[**name])).collect());
    let head = columns.iter().map(|name| name.to_uppercase()).collect();
    let lines: Vec<Vec<String>> = std::iter::once(head).chain(cells).collect();
    let width = |column: usize| lines.iter().map(|line| line[column].len()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..columns.len()).map(width).collect();
    let line = |line: &Vec<String>| {
        let padded = line.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}"));
        padded.collect::<Vec<_>>().join("  ").trim_end().to_owned() + "\n"
    };
    lines.iter().map(line).collect()
}

/// The answer to `status`.
pub(super) fn status(answer: &Value) -> String {
    let mut text = String::new();
    // Writing to a String does not fail.
    let _ = write_status(&mut text, answer);
    text
}

fn write_status(out: &mut String, answer: &Value) -> std::fmt::Result {
    let list = |name: &str| answer[name].as_array().map(Vec::as_slice).unwrap_or_default();
    let count = |all: &[Value], is: fn(&Value) -> bool| all.iter().filter(|one| is(one)).count();
    writeln!(out, "The cluster is {}.", cell(&answer["status"]))?;
    list("problems").iter().try_for_each(|problem| writeln!(out, "  * {}", cell(problem)))?;
    let (nodes, drives) = (list("nodes"), list("drives"));
    if !nodes.is_empty() {
        let up = count(nodes, |node| node["is_up"] == true);
        writeln!(out, "Machines:  {} ({up} answer)", nodes.len())?;
    }
    let up = count(drives, |drive| drive["state"] == "up");
    let sum = |name: &str| drives.iter().filter_map(|drive| drive[name].as_u64()).sum::<u64>();
    writeln!(out, "Drives:    {} ({up} up), {} used", drives.len(), bytes(sum("used_bytes")))?;
    let may_go = &answer["drives_may_be_lost_now"];
    writeln!(out, "Geometry:  {}; {may_go} more may be lost now", cell(&answer["geometry"]))?;
    writeln!(out, "Metadata:  {}", metadata(&answer["metadata"]))?;
    let lacking = answer["under_replicated"].as_u64().unwrap_or(0);
    if lacking > 0 {
        writeln!(out, "Redundancy is being restored: {lacking} blobs lack some of theirs.")?;
    }
    list("draining").iter().try_for_each(|drain| writeln!(out, "{}", draining(drain)))?;
    let has_worked = |work: &&Value| work["progress"]["total"].as_u64() > Some(0);
    for work in list("work").iter().filter(has_worked) {
        writeln!(out, "{}", progress(work))?;
    }
    list("notes").iter().try_for_each(|note| writeln!(out, "Note: {}", cell(note)))
}

fn metadata(metadata: &Value) -> String {
    let members = metadata["members"].as_array().map(Vec::as_slice).unwrap_or_default();
    let engine = cell(&metadata["engine"]);
    if members.is_empty() {
        return engine;
    }
    let up = members.iter().filter(|member| member["state"] != "down").count();
    match members.len() {
        1 => format!("{engine}, 1 replica"),
        count => format!("{engine}, {count} replicas ({up} up)"),
    }
}

/// How far the emptying of a drive is.
fn draining(drain: &Value) -> String {
    let drive = cell(&drain["drive"]);
    let left = match (drain["left_bytes"].as_u64(), drain["time_left_ms"].as_u64()) {
        (None, _) => "what is left is being counted".to_owned(),
        (Some(0), _) => "nothing is left; take it out with `drive remove`".to_owned(),
        (Some(left), Some(ms)) => format!("{} left, {}", bytes(left), time(ms / 1000)),
        (Some(left), None) => format!("{} left, and nothing is moving now", bytes(left)),
    };
    format!("Drive {drive} is being emptied: {left}")
}

/// How far a worker is in its round.
fn progress(work: &Value) -> String {
    let figure = |name: &str| work["progress"][name].as_u64().unwrap_or(0);
    let (done, total) = (figure("done"), figure("total"));
    let is_bytes = work["unit"] == "bytes";
    let amount = |count: u64| match is_bytes {
        true => bytes(count),
        false => format!("{count} {}", cell(&work["unit"])),
    };
    let name = cell(&work["name"]);
    if done >= total || work["state"] != "running" {
        return format!("{name}: {}, {} in its last round", cell(&work["state"]), amount(total));
    }
    let percent = 100 * u128::from(done) / u128::from(total.max(1));
    let left = work["time_left_ms"].as_u64().map(|ms| format!(", {} left", time(ms / 1000)));
    format!("{name}: {percent} % of {}{}", amount(total), left.unwrap_or_default())
}

/// As people read sizes: `1.5 GiB`.
fn bytes(count: u64) -> String {
    const UNITS: [&str; 6] = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    if count < 1024 {
        return format!("{count} B");
    }
    let power = (count.ilog2() / 10) as usize;
    let tenths = (u128::from(count) * 10) >> (10 * power);
    format!("{}.{} {}", tenths / 10, tenths % 10, UNITS[power - 1])
}

fn time(seconds: u64) -> String {
    match seconds {
        0..=119 => format!("{seconds} s"),
        120..=7199 => format!("{} min", seconds / 60),
        _ => format!("{} h", seconds / 3600),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn lists_are_tables_of_what_is_there() {
        let rows = [json!({"id": "7", "state": "active", "urls": ["a", "b"]}), json!({"id": "10"})];
        let text = table(&rows, &["id", "state", "zone", "urls"]);
        assert_eq!(text, "ID  STATE   URLS\n7   active  a,b\n10  -       -\n");
    }

    #[test]
    fn the_status_in_a_few_lines() {
        let work = |name: &str, state: &str, done: u64| {
            let progress = json!({ "done": done, "total": 4_u64 << 30 });
            json!({ "name": name, "state": state, "unit": "bytes", "progress": progress, "time_left_ms": 130_000 })
        };
        let answer = json!({
            "status": "degraded", "problems": ["drive 7 (a) is away"], "notes": [],
            "nodes": [{ "is_up": true }, { "is_up": false }],
            "drives": [{ "state": "up", "used_bytes": 1536 }, { "state": "away", "used_bytes": 0 }],
            "geometry": "2+1", "drives_may_be_lost_now": 0, "under_replicated": 9,
            "metadata": { "engine": "raft", "members": [{ "state": "leader" }, { "state": "down" }] },
            "draining": [
                { "drive": 1, "left_bytes": null, "time_left_ms": null }, { "drive": 2, "left_bytes": 0, "time_left_ms": null },
                { "drive": 3, "left_bytes": 2048, "time_left_ms": 7_000_000 }, { "drive": 4, "left_bytes": 2048, "time_left_ms": null },
            ],
            "work": [work("rebalance", "idle", 4 << 30), work("repair", "running", 1 << 30), json!({ "name": "collect" })],
        });
        assert_eq!(
            status(&answer),
            "The cluster is degraded.\n  * drive 7 (a) is away\nMachines:  2 (1 answer)\n\
             Drives:    2 (1 up), 1.5 KiB used\nGeometry:  2+1; 0 more may be lost now\n\
             Metadata:  raft, 2 replicas (1 up)\n\
             Redundancy is being restored: 9 blobs lack some of theirs.\n\
             Drive 1 is being emptied: what is left is being counted\n\
             Drive 2 is being emptied: nothing is left; take it out with `drive remove`\n\
             Drive 3 is being emptied: 2.0 KiB left, 116 min\n\
             Drive 4 is being emptied: 2.0 KiB left, and nothing is moving now\n\
             rebalance: idle, 4.0 GiB in its last round\nrepair: 25 % of 4.0 GiB, 2 min left\n"
        );
        assert_eq!(
            (bytes(1023), bytes(1024), bytes(u64::MAX)),
            ("1023 B".into(), "1.0 KiB".into(), "15.9 EiB".into())
        );
    }
}
