//! What is said in gossip: one message each way, by the field numbers written here. Who speaks is not in it; that is in the
//! speaker's certificate.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use types::NodeId;

use super::facts::{Facts, TooManyFacts};
use super::table::Word;
use crate::limits::{GOSSIP_MESSAGE_MAX_BYTES, GOSSIP_MESSAGE_MIN_BYTES};
use crate::link::{LinkError, Message, cut};

/// A node that somebody has heard, what it said of itself, and how long ago.
pub(super) type Heard = (NodeId, Word, Duration);

/// A message, understood.
pub(super) struct Said {
    /// Of the speaker itself.
    pub(super) own: Word,
    /// Of others.
    pub(super) heard: Vec<Heard>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Wire {
    #[prost(message, required, tag = "1")]
    own: WireWord,
    #[prost(message, repeated, tag = "2")]
    heard: Vec<WireHeard>,
    /// Fills the message to [`GOSSIP_MESSAGE_MIN_BYTES`]; absent before 0.5.
    #[prost(bytes = "vec", tag = "3")]
    padding: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireWord {
    #[prost(uint64, tag = "1")]
    incarnation: u64,
    #[prost(btree_map = "string, string", tag = "2")]
    facts: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WireHeard {
    #[prost(fixed64, tag = "1")]
    node: u64,
    #[prost(message, required, tag = "2")]
    word: WireWord,
    #[prost(uint32, tag = "3")]
    age_ms: u32,
}

pub(super) fn pack(own: &Word, heard: Vec<Heard>) -> Message {
    let heard = heard.into_iter().map(|(node, word, age)| WireHeard {
        node: node.get(),
        word: (&word).into(),
        age_ms: u32::try_from(age.as_millis()).unwrap_or(u32::MAX),
    });
    let mut wire = Wire { own: own.into(), heard: heard.collect(), padding: Vec::new() };
    wire.padding = vec![0; GOSSIP_MESSAGE_MIN_BYTES.saturating_sub(wire.encoded_len())];
    Message { pieces: vec![wire.encode_to_vec().into()] }
}

pub(super) fn unpack(message: Bytes) -> Result<Said, LinkError> {
    if message.len() > GOSSIP_MESSAGE_MAX_BYTES {
        return Err(cut(format_args!("{} bytes of gossip, more than may be", message.len())));
    }
    let wire = Wire::decode(message).map_err(cut)?;
    let heard = wire.heard.into_iter().map(|heard| {
        let age = Duration::from_millis(heard.age_ms.into());
        Ok((NodeId::new(heard.node), heard.word.try_into()?, age))
    });
    let heard: Result<_, TooManyFacts> = heard.collect();
    Ok(Said { own: wire.own.try_into().map_err(cut)?, heard: heard.map_err(cut)? })
}

impl From<&Word> for WireWord {
    fn from(word: &Word) -> Self {
        Self { incarnation: word.incarnation, facts: (*word.facts).clone() }
    }
}

impl TryFrom<WireWord> for Word {
    type Error = TooManyFacts;

    fn try_from(wire: WireWord) -> Result<Self, TooManyFacts> {
        Ok(Self { incarnation: wire.incarnation, facts: Facts::new(wire.facts)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn word(facts: impl IntoIterator<Item = (String, String)>) -> Result<Word, TooManyFacts> {
        Ok(Word { incarnation: 7, facts: Facts::new(facts.into_iter().collect())? })
    }

    fn packed(own: &Word, heard: Vec<Heard>) -> Bytes {
        pack(own, heard).pieces.concat().into()
    }

    #[test]
    fn the_longest_message_is_understood_and_no_longer_one() {
        let name = |n| format!("{n:02}");
        let longest = word((0..32).map(|n| (name(n), "x".repeat(30)))).expect("as much as may be");
        let heard = vec![(NodeId::new(u64::MAX), longest.clone(), Duration::from_secs(1)); 8];
        let said = unpack(packed(&longest, heard.clone())).expect("understood");
        assert!(said.own == longest && said.heard == heard);
        let heard = [heard.clone(), heard].concat();
        assert!(unpack(packed(&longest, heard)).is_err());
    }

    #[test]
    fn the_shortest_message_exceeds_an_ethernet_frame() {
        let message = packed(&Word::default(), Vec::new());
        assert!(message.len() > 1500, "{}", message.len());
        assert_eq!(unpack(message).expect("understood").own, Word::default());
    }

    #[test]
    fn who_says_too_much_is_not_heard() {
        assert!(word((0..33).map(|n| (n.to_string(), String::new()))).is_err());
        assert!(word([("url".to_owned(), "x".repeat(1022))]).is_err());
        let facts = [("url".to_owned(), "x".repeat(1022))].into();
        let own = WireWord { incarnation: 1, facts };
        let wire = Wire { own: own.clone(), ..Wire::default() };
        assert!(unpack(wire.encode_to_vec().into()).is_err());
        let heard = vec![WireHeard { node: 1, word: own, age_ms: 0 }];
        let wire = Wire { heard, ..Wire::default() };
        assert!(unpack(wire.encode_to_vec().into()).is_err());
        assert!(unpack(Bytes::from_static(b"no message")).is_err());
    }
}
