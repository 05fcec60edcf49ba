//! The tags of a bucket: the value of the setting [`super::setting::BucketSetting::Tags`]. A bucket without tags has no record.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::codec::{self, Record, Undecodable};

/// The tags of an object or a bucket, by key.
pub type Tags = BTreeMap<String, String>;

/// The tags of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BucketTags(pub Tags);

#[derive(Clone, PartialEq, prost::Message)]
struct TagsWire {
    #[prost(btree_map = "string, string", tag = "1")]
    tags: Tags,
}

impl BucketTags {
    /// The record for `tags`, if they need one.
    pub fn unless_empty(tags: Tags) -> Option<Self> {
        (!tags.is_empty()).then_some(Self(tags))
    }
}

impl Record for BucketTags {
    const NAME: &'static str = "bucket tagging";

    fn encode(&self) -> Bytes {
        codec::seal(1, &TagsWire { tags: self.0.clone() })
    }

    fn decode(value: &[u8]) -> Result<Self, Undecodable> {
        codec::open(Self::NAME, 1, value).map(|wire: TagsWire| Self(wire.tags))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::golden;

    #[test]
    fn golden_bytes() {
        let tags = Tags::from([("a".to_owned(), "b".to_owned()), ("c".to_owned(), String::new())]);
        golden(&BucketTags(tags), "010a060a01611201620a030a0163");
    }
}
