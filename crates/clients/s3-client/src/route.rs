//! The address of a bucket and the form of its signatures, which refusals correct.

use std::net::IpAddr;

use outbound::Endpoint;

use crate::sign::{self, SpaceFolding};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BucketRoute {
    pub(crate) endpoint: Endpoint,
    pub(crate) region: String,
    pub(crate) folding: SpaceFolding,
    /// Set if the server wants the bucket in the host name, and not in the path.
    pub(crate) is_virtual_hosted: bool,
}

/// The encoded path of a request.
pub(crate) enum RequestPath {
    OfServer(String),
    /// Empty for the bucket itself, and else a slash and a key.
    InBucket(String),
}

impl BucketRoute {
    /// The server and the path that a request goes to.
    pub(crate) fn address(&self, bucket: &str, path: &RequestPath) -> (Endpoint, String) {
        let mut endpoint = self.endpoint.clone();
        let path = match path {
            RequestPath::OfServer(path) => path.clone(),
            RequestPath::InBucket(path) if self.is_virtual_hosted && self.can_host(bucket) => {
                endpoint.host = format!("{bucket}.{}", endpoint.host);
                if path.is_empty() { "/".to_owned() } else { path.clone() }
            }
            RequestPath::InBucket(path) => format!("/{}{path}", sign::encode(bucket, false)),
        };
        (endpoint, path)
    }

    /// Whether the bucket's name and the server's make a host name.
    pub(crate) fn can_host(&self, bucket: &str) -> bool {
        let is_allowed = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'-';
        let is_label = |label: &str| !label.is_empty() && label.bytes().all(is_allowed);
        let is_address = self.endpoint.host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        !is_address && bucket.split('.').all(is_label)
    }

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
    fn only_a_label_before_a_name_makes_a_virtual_host() {
        for (host, bucket, key, url) in [
            ("oss.example.com", "photos", "/a%20b", "https://photos.oss.example.com:443/a%20b"),
            ("oss.example.com", "photos", "", "https://photos.oss.example.com:443/"),
            ("oss.example.com", "a@b/c", "/k", "https://oss.example.com:443/a%40b%2Fc/k"),
            ("10.0.0.1", "photos", "/k", "https://10.0.0.1:443/photos/k"),
        ] {
            let route = BucketRoute {
                endpoint: Endpoint::parse(host, 443, true).unwrap(),
                region: String::new(),
                folding: SpaceFolding::Ascii,
                is_virtual_hosted: true,
            };
            let (endpoint, path) = route.address(bucket, &RequestPath::InBucket(key.to_owned()));
            assert_eq!(format!("https://{endpoint}{path}"), url);
        }
    }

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
