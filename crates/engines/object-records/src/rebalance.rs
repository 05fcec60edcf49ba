//! How far the copies are brought to where the layout wants them, so that it goes on there after a restart.
//!
//! One control record with a JSON value, because people read it: `/rebalance`. When it is missing or cannot be read, all
//! blobs are gone over once more.

use kv::{Key, control};
use serde::{Deserialize, Serialize};
use types::{BlobId, Token, UnixMillis};

use super::codec::json_record;
use super::{Kind, key};

/// A pass over all blobs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Version of this record's format: 1.
    pub v: u32,
    /// The epoch of the layout that it is for.
    pub epoch: u64,
    /// When it began.
    pub began_at_ms: UnixMillis,
    /// The first blob that was not looked at, as token and id in 40 hexadecimal digits; `None` for the first of all, and
    /// when the pass has ended.
    pub next: Option<String>,
    /// Bytes of shards that this pass moves in all, as far as was known when it began or went on.
    pub total_bytes: u64,
    /// Bytes of shards that it has moved.
    pub moved_bytes: u64,
    /// Copies that should have moved and could not: another pass looks after them.
    pub left: u64,
    /// When it ended.
    pub ended_at_ms: Option<UnixMillis>,
    /// The least parity of any blob at its end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub least_parity: Option<usize>,
}

/// Hexadecimal digits of a token.
const TOKEN_DIGITS: usize = 2 * Token::LEN;

impl Progress {
    /// The key of the record at which to go on; `None` for the first.
    pub fn position(&self) -> Option<Key> {
        let (token, blob) = self.next.as_deref()?.split_at_checked(TOKEN_DIGITS)?;
        let is_hex = |text: &str| text.bytes().all(|b| b.is_ascii_hexdigit());
        if !is_hex(token) || !is_hex(blob) || blob.len() != 2 * BlobId::LEN {
            return None;
        }
        let token = Token(u32::from_str_radix(token, 16).ok()?);
        let blob = u128::from_str_radix(blob, 16).ok()?;
        Some(key::build(token, Kind::Blob, &[&blob.to_be_bytes()]))
    }

    /// Notes the blob at which to go on, and the token that its record is under.
    pub fn set_position(&mut self, next: Option<(Token, BlobId)>) {
        self.next = next.map(|(token, blob)| {
            format!("{:08x}{:032x}", token.0, u128::from_be_bytes(blob.to_bytes()))
        });
    }
}

/// The record's key.
#[allow(clippy::expect_used, reason = "a short path that begins with a slash is a control key")]
pub fn key() -> Key {
    control::REBALANCE.key(&[]).expect("a control key")
}

json_record!(Progress, "rebalance");

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use types::SessionId;

    use super::*;
    use crate::Record as _;

    #[test]
    fn golden_bytes() {
        let mut progress = Progress {
            v: 1,
            epoch: 7,
            began_at_ms: UnixMillis(5),
            total_bytes: 100,
            moved_bytes: 40,
            left: 2,
            ..Progress::default()
        };
        let blob = BlobId { session: SessionId::new(1), sequence: 2 };
        progress.set_position(Some((Token(0xab), blob)));
        let json = concat!(
            r#"{"v":1,"epoch":7,"began_at_ms":5,"next":"000000ab00000000000000010000000000000002","#,
            r#""total_bytes":100,"moved_bytes":40,"left":2,"ended_at_ms":null}"#
        );
        assert_eq!(progress.encode(), json);
        assert_eq!(Progress::decode(json.as_bytes()), Ok(progress));
        assert!(Progress::decode(br#"{"v":2}"#).is_err());
    }

    proptest! {
        #[test]
        fn positions_round_trip(token: u32, session: u64, sequence: u64) {
            let mut progress = Progress { v: 1, ..Progress::default() };
            prop_assert_eq!(progress.position(), None);
            let blob = BlobId { session: SessionId::new(session), sequence };
            progress.set_position(Some((Token(token), blob)));
            let next = key::build(Token(token), Kind::Blob, &[&blob.to_bytes()]);
            prop_assert_eq!(Progress::decode(&progress.encode()).expect("ours").position(), Some(next));
        }

        #[test]
        fn any_text_is_no_position_or_one(next in "\\PC{0,60}", value: Vec<u8>) {
            let progress = Progress { next: Some(next), ..Progress::default() };
            let _ = (progress.position(), Progress::decode(&value));
        }
    }
}
