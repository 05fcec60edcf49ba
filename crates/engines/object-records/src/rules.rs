//! The values of the settings for events and replication: a version byte, then the JSON form of the crate `bucket-rules`.
//! See [`super::setting`].

use bucket_rules::{NotificationRules, ReplicationRules};
use bytes::Bytes;

use super::codec::{self, Record, Undecodable};

const VERSION: u8 = 1;

macro_rules! records {
    ($($rules:ty = $name:literal;)*) => {$(
        impl Record for $rules {
            const NAME: &'static str = $name;

            fn encode(&self) -> Bytes {
                [&[VERSION][..], &codec::to_json(self)].concat().into()
            }

            fn decode(value: &[u8]) -> Result<Self, Undecodable> {
                let json = value.strip_prefix(&[VERSION]);
                json.and_then(|json| serde_json::from_slice(json).ok()).ok_or(Undecodable($name))
            }
        }
    )*};
}

records! {
    NotificationRules = "notification configuration";
    ReplicationRules = "replication configuration";
}
