//! The blobs and part sets that the slow reads of one process keep from collection. Format 5.
//!
//! A control record with a JSON value: `/pins/{writer session}`.

use std::collections::BTreeSet;

use bytes::Bytes;
use kv::{Key, KeyRange, control};
use serde::{Deserialize, Serialize};
use types::{SessionId, hex};

use super::codec::{self, Record, Undecodable};
use super::reference::{self, Target};

const PREFIX: &str = "/pins/";

/// The pins of one writer session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pins {
    /// No garbage of these is collected while the session is open.
    pub targets: BTreeSet<Target>,
}

#[derive(Serialize, Deserialize)]
struct Wire {
    v: u32,
    targets: Vec<String>,
}

/// The record's key.
#[allow(clippy::expect_used, reason = "a short path that begins with a slash is a control key")]
pub fn key(session: SessionId) -> Key {
    control::PINS.key(&[&session]).expect("a control key")
}

/// The records of all sessions.
#[allow(clippy::expect_used, reason = "a short path that begins with a slash is a control key")]
pub fn range() -> KeyRange {
    KeyRange::prefix(&Key::control(PREFIX).expect("a control key"))
}

/// The session that a key names.
pub fn parse_key(key: &[u8]) -> Option<SessionId> {
    std::str::from_utf8(key).ok()?.strip_prefix(PREFIX)?.parse().ok()
}

impl Record for Pins {
    const NAME: &'static str = "pins";

    fn encode(&self) -> Bytes {
        let targets = self.targets.iter().map(|target| hex::encode(&target.to_bytes())).collect();
        codec::to_json(&Wire { v: control::FORMAT_VERSION, targets })
    }

    fn decode(value: &[u8]) -> Result<Self, Undecodable> {
        let wire: Wire = control::parse(value).ok_or(Undecodable(Self::NAME))?;
        let parse = |digits: &String| reference::parse_target(&hex::decode(digits)?);
        let targets: Option<_> = wire.targets.iter().map(parse).collect();
        Ok(Self { targets: targets.ok_or(Undecodable(Self::NAME))? })
    }
}

#[cfg(test)]
mod tests {
    use types::{BlobId, UploadId};

    use super::*;

    #[test]
    fn golden_bytes() {
        let session = SessionId::new(10);
        let blob = Target::Blob(BlobId { session, sequence: 2 });
        let pins = Pins { targets: [blob, Target::PartSet(UploadId::new(3))].into() };
        let json = r#"{"v":1,"targets":["00000000000000000a0000000000000002","0100000000000000000000000000000003"]}"#;
        assert_eq!(pins.encode(), json);
        assert_eq!(Pins::decode(json.as_bytes()), Ok(pins));
        assert!(Pins::decode(br#"{"v":1,"targets":["02"]}"#).is_err());
        assert_eq!(key(session).as_bytes(), b"/pins/000000000000000a");
        assert_eq!(parse_key(key(session).as_bytes()), Some(session));
        assert!(range().contains(&key(session)));
    }
}
