//! The history of one key, as its clients saw it, and the check that it is linearizable.

mod linear;

pub use linear::check;

/// A value, which for an object is the length of its body. No two writes have the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Content(pub u64);

impl Content {
    /// The bytes of the body from `from` up to `end`. Each depends on the length and on its place.
    pub fn bytes(self, from: u64, end: u64) -> Vec<u8> {
        let word = |number: u64| ((self.0 << 32) ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut bytes = Vec::with_capacity((end - from) as usize + 16);
        for number in from / 8..end.div_ceil(8) {
            bytes.extend_from_slice(&word(number).to_be_bytes());
        }
        bytes.drain(..(from % 8) as usize);
        bytes.truncate((end - from) as usize);
        bytes
    }
}

/// What was done to a key, or seen of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum What {
    /// This was put.
    Put(Content),
    /// This was put, and nothing was there.
    PutNew(Content),
    /// The second was put in place of the first.
    Replace(Content, Content),
    /// One of these was put.
    PutOneOf(Vec<Content>),
    /// It was deleted; whether something was there, if that was told.
    Delete(Option<bool>),
    /// This was there, or nothing.
    Saw(Option<Content>),
    /// Something was there.
    SawAny,
    /// This was not there.
    SawOther(Content),
}

/// One operation on one key.
#[derive(Clone, Debug)]
pub struct Event {
    /// What was asked, and answered.
    pub what: What,
    /// When it began, on any clock that all events share.
    pub began: u64,
    /// `u64::MAX` if it may still take effect.
    pub ended: u64,
    /// Whether it was certainly done.
    pub is_certain: bool,
}
