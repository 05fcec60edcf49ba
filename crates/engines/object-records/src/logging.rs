//! The value of the setting for a bucket's access log. See [`super::setting`].

use bytes::Bytes;
use tenancy::policy::acl::{Acl, Grant};
use types::BucketName;

use super::acl;
use super::codec::{self, Record, Undecodable};

const VERSION: u8 = 1;

/// The place and the form of a bucket's access log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketLogging {
    /// The bucket that takes the log objects.
    pub target: BucketName,
    /// The beginning of their keys.
    pub prefix: String,
    /// The rest of their keys; `None` acts as [`LogKeyFormat::Simple`].
    pub key_format: Option<LogKeyFormat>,
    /// The grants on each log object, in addition to its owner's.
    pub grants: Vec<Grant>,
}

/// The formats of the keys of log objects. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogKeyFormat {
    /// The time of the delivery.
    Simple = 1,
    /// Folders for account, region, bucket and the day of the delivery.
    ByDeliveryTime = 2,
    /// Folders for account, region, bucket and the day of the requests.
    ByEventTime = 3,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Wire {
    #[prost(string, tag = "1")]
    target: String,
    #[prost(string, tag = "2")]
    prefix: String,
    #[prost(uint32, optional, tag = "3")]
    key_format: Option<u32>,
    #[prost(message, optional, tag = "4")]
    grants: Option<acl::Wire>,
}

impl Record for BucketLogging {
    const NAME: &'static str = "bucket logging";

    fn encode(&self) -> Bytes {
        let grants = Acl { owner: None, grants: self.grants.clone() };
        let wire = Wire {
            target: self.target.as_str().to_owned(),
            prefix: self.prefix.clone(),
            key_format: self.key_format.map(|format| format as u32),
            grants: (!self.grants.is_empty()).then(|| acl::to_wire(&grants)),
        };
        codec::seal(VERSION, &wire)
    }

    fn decode(value: &[u8]) -> Result<Self, Undecodable> {
        use LogKeyFormat::{ByDeliveryTime, ByEventTime, Simple};
        let wire: Wire = codec::open(Self::NAME, VERSION, value)?;
        let format = |number| {
            [Simple, ByDeliveryTime, ByEventTime].into_iter().find(|it| *it as u32 == number)
        };
        let grants = codec::optional(Self::NAME, wire.grants, acl::from_wire)?;
        Ok(Self {
            target: BucketName::new(&wire.target).map_err(|_| Undecodable(Self::NAME))?,
            prefix: wire.prefix,
            key_format: codec::optional(Self::NAME, wire.key_format, format)?,
            grants: grants.map(|acl| acl.grants).unwrap_or_default(),
        })
    }
}

#[cfg(test)]
mod tests {
    use tenancy::policy::acl::{Grantee, Permission};

    use super::*;

    #[test]
    fn the_stored_form_is_golden() {
        let logging = BucketLogging {
            target: BucketName::new("abc").expect("a name"),
            prefix: "p".to_owned(),
            key_format: Some(LogKeyFormat::ByEventTime),
            grants: vec![Grant {
                grantee: Grantee::AuthenticatedUsers,
                permission: Permission::Read,
            }],
        };
        codec::testing::golden(&logging, "010a0361626312017018032203120108");
    }
}
