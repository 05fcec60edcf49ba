//! The value of a setting that is only stored: documents by id, which the engine does not interpret. See [`super::setting`].

use std::collections::BTreeMap;

use bytes::Bytes;

use super::codec::{self, Record, Undecodable};

const VERSION: u8 = 1;

/// The documents of one setting.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SettingDocuments {
    /// A setting of which a bucket has only one uses the empty id.
    #[prost(btree_map = "string, string", tag = "1")]
    pub by_id: BTreeMap<String, String>,
}

impl Record for SettingDocuments {
    const NAME: &'static str = "bucket configuration";

    fn encode(&self) -> Bytes {
        codec::seal(VERSION, self)
    }

    fn decode(value: &[u8]) -> Result<Self, Undecodable> {
        codec::open(Self::NAME, VERSION, value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_golden() {
        let record = SettingDocuments { by_id: [("a".to_owned(), "b".to_owned())].into() };
        codec::testing::golden(&record, "010a060a0161120162");
    }
}
