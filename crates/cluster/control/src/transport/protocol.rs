//! The wire format of the control socket, `control.sock` in the metadata directory.
//!
//! The client sends one line of JSON, and the server answers with [`Line`]s. An operation's message is `{"do": "fleet", NAME: ARGUMENTS}`. The command line of one release
//! talks to the server of another, so the operations that had a different message before they had a type keep it; [`encode`] and [`decode`] translate.

use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The socket's name in the metadata directory.
pub(crate) const SOCKET: &str = "control.sock";

/// Operations whose name is the value of `do`, with their arguments next to it.
const FLAT: [&str; 6] = ["backup", "verify", "holds", "remove_hold", "move", "keep_orphans"];

/// One line of an answer: any number of the others, then `Done` or `Error`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Line {
    Progress(String),
    Done(Value),
    Error(String),
    /// So many bytes of a streamed backup follow the line. The client answers with a [`Receipt`].
    Piece(usize),
    /// The streamed backup is whole. The client answers with a [`Receipt`].
    Flush,
}

/// The line with which a client answers [`Line::Piece`] and [`Line::Flush`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Receipt {
    Written,
    Failed(String),
}

/// The message for the operation `name`.
pub(crate) fn encode(name: &str, mut arguments: Value) -> Value {
    let fleet = |name: &str, arguments: Value| json!({ "do": "fleet", name: arguments });
    if FLAT.contains(&name) {
        arguments["do"] = name.into();
        return arguments;
    }
    let id = &arguments["id"];
    match name.split_once('_').unwrap_or((name, "")) {
        ("metadata", "status") => json!({ "do": "status" }),
        ("find" | "release", "orphans") => {
            json!({ "do": "reconcile", "settle": arguments["sessions"] })
        }
        ("remove", noun @ ("node" | "drive")) => {
            let order = json!({ "remove": { "forced": arguments["forced"] } });
            fleet(noun, json!({ "id": id, "order": order }))
        }
        (order @ ("enable" | "drain" | "disable" | "ban"), noun @ ("node" | "drive")) => {
            fleet(noun, json!({ "id": id, "order": order }))
        }
        (verb @ ("enable" | "disable"), "key") => {
            fleet("switch_key", json!({ "id": id, "is_disabled": verb == "disable" }))
        }
        (verb @ ("get" | "confirm"), "clock") => {
            fleet("clock", json!({ "is_right": verb == "confirm" }))
        }
        ("rotate", "") => {
            let flags = ["all", "keyring", "all_tenants"];
            let flag = flags.into_iter().find(|flag| arguments[*flag] == true);
            let whose = flag.map_or_else(|| json!({ "tenant": arguments["tenant"] }), Value::from);
            fleet(name, json!({ "whose": whose }))
        }
        _ => fleet(name, arguments),
    }
}

/// The name and the arguments of the operation in `message`; `None` if it is malformed.
pub(crate) fn decode(message: Value) -> Option<(String, Value)> {
    let Value::Object(mut fields) = message else { return None };
    let family = fields.remove("do")?;
    let (name, arguments) = match family.as_str()? {
        "fleet" if fields.len() == 1 => {
            return fields.into_iter().next().and_then(|(name, rest)| decode_fleet(name, rest));
        }
        "status" => ("metadata_status", Value::Null),
        "reconcile" => match fields.remove("settle") {
            None | Some(Value::Null) => ("find_orphans", Value::Null),
            Some(sessions) => ("release_orphans", json!({ "sessions": sessions })),
        },
        name if FLAT.contains(&name) => (name, Value::Object(fields)),
        _ => return None,
    };
    Some((name.to_owned(), arguments))
}

fn decode_fleet(name: String, arguments: Value) -> Option<(String, Value)> {
    let id = &arguments["id"];
    Some(match name.as_str() {
        "node" | "drive" => match &arguments["order"] {
            Value::String(order) => (format!("{order}_{name}"), json!({ "id": id })),
            order => {
                let forced = order["remove"]["forced"].as_bool()?;
                (format!("remove_{name}"), json!({ "id": id, "forced": forced }))
            }
        },
        "switch_key" => {
            let verb = if arguments["is_disabled"].as_bool()? { "disable" } else { "enable" };
            (format!("{verb}_key"), json!({ "id": id }))
        }
        "clock" => {
            let verb = if arguments["is_right"].as_bool()? { "confirm" } else { "get" };
            (format!("{verb}_clock"), Value::Null)
        }
        "rotate" => match &arguments["whose"] {
            Value::String(flag) => (name, json!({ flag: true })),
            tenant => (name, tenant.clone()),
        },
        _ => (name, arguments),
    })
}

/// A path to the socket that fits the limit of about 100 bytes for socket addresses. It is valid while the returned directory stays open.
pub(crate) fn short_path(meta: &Path) -> io::Result<(OwnedFd, PathBuf)> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let dir = rustix::fs::open(meta, flags, Mode::empty())?;
    let path = format!("/proc/self/fd/{}/{SOCKET}", dir.as_raw_fd());
    Ok((dir, PathBuf::from(path)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_messages_name_no_operation() {
        for message in [
            json!([]),
            json!({}),
            json!({ "do": 1 }),
            json!({ "do": "dance" }),
            json!({ "do": "fleet" }),
            json!({ "do": "fleet", "nodes": null, "drives": null }),
            json!({ "do": "fleet", "node": { "id": "000000000000000a" } }),
            json!({ "do": "fleet", "switch_key": { "id": "x" } }),
            json!({ "do": "fleet", "clock": null }),
        ] {
            assert_eq!(decode(message.clone()), None, "{message}");
        }
    }
}
