//! The address of a bucket and the form of its signatures, which refusals correct.

use outbound::Endpoint;

use crate::sign::SpaceFolding;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BucketRoute {
    pub(crate) endpoint: Endpoint,
    pub(crate) region: String,
    pub(crate) folding: SpaceFolding,
}

impl BucketRoute {
    /// AWS serves a bucket only at the address of its region. The client derives that address, and never takes one from
    /// a reply, so that a server cannot direct signed requests elsewhere.
    pub(crate) fn move_to(&mut self, region: &str) {
        if let Some(host) = aws_host(&self.endpoint.host, region) {
            self.endpoint.host = host;
        }
        region.clone_into(&mut self.region);
    }
}

/// `None` unless `host` is a public address of Amazon S3.
fn aws_host(host: &str, region: &str) -> Option<String> {
    let labels = Vec::from_iter(host.strip_suffix(".amazonaws.com")?.split('.'));
    let service = match labels[..] {
        ["s3"] | ["s3", _] => "s3",
        ["s3", "dualstack", _] => "s3.dualstack",
        _ => return None,
    };
    // Other labels, such as `s3`, would name the host of a stranger's bucket.
    let is_region = region.find('-') == Some(2)
        && region.bytes().take(2).all(|it| it.is_ascii_lowercase())
        && !region.contains('.');
    is_region.then(|| format!("{service}.{region}.amazonaws.com"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_public_addresses_of_aws_follow_the_region() {
        for host in ["s3.amazonaws.com", "s3.us-east-2.amazonaws.com"] {
            assert_eq!(aws_host(host, "eu-west-1").as_deref(), Some("s3.eu-west-1.amazonaws.com"));
            for region in ["s3", "s3-eu-west-1", "eu-west-1.s3"] {
                assert_eq!(aws_host(host, region), None);
            }
        }
        for host in ["s3.example.com", "bucket.vpce-1.s3.us-east-1.vpce.amazonaws.com"] {
            assert_eq!(aws_host(host, "eu-west-1"), None);
        }
    }
}
