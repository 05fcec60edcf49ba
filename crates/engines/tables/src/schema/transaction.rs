//! Transactions that were made, by the tokens that clients gave them: whoever repeats one changes nothing twice.
//!
//! ```text
//! key    t  token of the account (4)  63  account (8)  quarter of an hour (4)  HMAC of the client's token (16)
//! value  01  HMAC of the request (16)
//! ```
//! The quarter is that of the commit, counted from 1970: what is old lies together, and goes in one piece. Clocks of machines may be half an
//! hour apart, so whoever looks for a token looks in the quarters around, too, and what goes is older than all of these.

use kv::{Key, KeyRange};
use types::{AccountId, Token, UnixMillis};

/// Its keys are of this kind.
pub(crate) const KIND: u8 = 0x63;
const VERSION: u8 = 1;
const QUARTER_SECONDS: u64 = 15 * 60;
/// Quarters before and behind this one in which a repetition's first try can be: it was at most ten minutes ago.
const NEAR: u32 = 3;

/// What stands for a token, or for a request.
pub(crate) type Shadow = [u8; 16];

/// A quarter of an hour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Quarter(u32);

impl Quarter {
    /// That of this moment.
    pub(crate) fn of(now: UnixMillis) -> Self {
        Self(u32::try_from(now.seconds() / QUARTER_SECONDS).unwrap_or(u32::MAX))
    }
}

/// The key of a transaction that is made now.
pub(crate) fn key(account: AccountId, now: Quarter, token: Shadow) -> Key {
    build(account, &[&now.0.to_be_bytes()[..], &token].concat())
}

/// The keys that it may have, if it was made before: [`key`] among them.
pub(crate) fn near(account: AccountId, now: Quarter, token: Shadow) -> Vec<Key> {
    let all = now.0.saturating_sub(NEAR)..=now.0.saturating_add(NEAR);
    all.map(|quarter| key(account, Quarter(quarter), token)).collect()
}

/// All that are too old to be looked for by anybody.
pub(crate) fn old(account: AccountId, now: Quarter) -> Option<KeyRange> {
    let end = now.0.saturating_sub(2 * NEAR).to_be_bytes();
    KeyRange::new(build(account, &[]), build(account, &end))
}

/// All of an account. Only its next transaction removes old ones, so the deletion of a tenant must remove them.
pub fn transactions_of(account: AccountId) -> KeyRange {
    KeyRange::prefix(&build(account, &[]))
}

/// Whether this is the key of a transaction.
pub(crate) fn is_key(key: &[u8]) -> bool {
    let parts = key.get(1 + Token::LEN + 1..).and_then(<[u8]>::split_first_chunk);
    let Some((account, rest)) = parts else { return false };
    let account = AccountId::new(u64::from_be_bytes(*account));
    let is_whole = rest.len() == size_of::<Quarter>() + size_of::<Shadow>();
    is_whole && account.is_some_and(|account| build(account, rest).as_bytes() == key)
}

/// As it is stored.
pub(crate) fn encode(request: Shadow) -> Vec<u8> {
    [&[VERSION][..], &request].concat()
}

/// What stands for the request; `None` when it is damaged.
pub(crate) fn decode(stored: &[u8]) -> Option<Shadow> {
    let (version, request) = stored.split_first()?;
    (*version == VERSION).then(|| request.try_into().ok()).flatten()
}

#[allow(clippy::expect_used, reason = "its parts are short")]
fn build(account: AccountId, rest: &[u8]) -> Key {
    let id = account.get().to_be_bytes();
    Key::data(Token::of(&id), &[&[KIND], &id, rest]).expect("a short key")
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    #[test]
    fn records_are_golden() {
        let account = AccountId::new(42).expect("an account");
        let key = key(account, Quarter(0x0102), [7; 16]);
        let (_, rest) = key.as_bytes().split_at(1 + Token::LEN);
        let expected = [&[0x63, 0, 0, 0, 0, 0, 0, 0, 42, 0, 0, 1, 2][..], &[7; 16]].concat();
        assert_eq!(rest, expected);
        assert!(is_key(key.as_bytes()) && !is_key(&key.as_bytes()[..key.as_bytes().len() - 1]));
        let stored = encode([9; 16]);
        assert_eq!(stored, [&[1][..], &[9; 16]].concat());
        assert_eq!(decode(&stored), Some([9; 16]));
        assert_eq!(decode(&stored[1..]), None);
    }

    /// Clocks may be half an hour apart, and a repetition comes within ten minutes.
    #[test]
    fn whoever_repeats_finds_and_whoever_forgets_spares() {
        let account = AccountId::new(42).expect("an account");
        let quarter = |minutes: i64| {
            let now = (1000 * HOUR_MS).saturating_add_signed(minutes * 60_000);
            Quarter::of(UnixMillis(now))
        };
        for start in 0..15 {
            let made = key(account, quarter(start), [7; 16]);
            for later in -30..=40 {
                let now = quarter(start + later);
                assert!(near(account, now, [7; 16]).contains(&made), "{start} {later}");
                assert!(!old(account, now).expect("a range").contains(&made));
            }
            assert!(old(account, quarter(start + 120)).expect("a range").contains(&made));
        }
    }
}
