//! Finds the bucket whose website a host names.

use types::BucketName;

use crate::address::{Domains, parse_bucket, strip_port};
use crate::error::ApiResult;

/// The hosts of websites on one listener.
pub(super) struct WebsiteHosts {
    website: Domains,
    /// The domains of the API, if the listener serves it, too.
    api: Option<Domains>,
}

impl WebsiteHosts {
    /// For the S3 listener: `BUCKET.DOMAIN`.
    pub(super) fn shared(website: &[String], api: &[String]) -> Self {
        Self { website: Domains::new(website), api: Some(Domains::new(api)) }
    }

    /// For the website listener: also `BUCKET.localhost`, and a host that is a bucket's name.
    pub(super) fn own(website: &[String]) -> Self {
        Self { website: Domains::new(&[website, &["localhost".to_owned()]].concat()), api: None }
    }

    /// Whether a host of the S3 listener is a website's. The longer domain decides, and the API keeps a domain that both have.
    pub(super) fn claims(&self, host: &str) -> bool {
        let length = |domains: &Domains| domains.domain_of(host).map(str::len);
        length(&self.website) > self.api.as_ref().and_then(length)
    }

    pub(super) fn bucket(&self, host: &str) -> ApiResult<BucketName> {
        let whole = || strip_port(host).trim_end_matches('.').to_ascii_lowercase();
        parse_bucket(&self.website.bucket_of(host).unwrap_or_else(whole))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn a_host_belongs_to_the_longer_domain() {
        let hosts = WebsiteHosts::shared(
            &names("web.localhost example.com both.test"),
            &names("localhost s3.example.com both.test"),
        );
        for host in ["abc.web.localhost:9000", "ABC.example.com.", "example.com"] {
            assert!(hosts.claims(host), "{host}");
        }
        for host in [
            "abc.localhost",
            "s3.example.com",
            "abc.s3.example.com",
            "abc.both.test",
            "notexample.com",
            "",
        ] {
            assert!(!hosts.claims(host), "{host}");
        }
    }

    #[test]
    fn a_host_names_a_bucket_by_its_front_or_as_a_whole() {
        let hosts = WebsiteHosts::own(&names("example.com"));
        for (host, expected) in [
            ("a.b.example.com:80", Some("a.b")),
            ("abc.localhost:8080", Some("abc")),
            ("WWW.Other.test.:443", Some("www.other.test")),
            ("example.com", Some("example.com")),
            ("abc.example.com:80@other.test", None),
            ("other.test/abc.example.com", None),
            ("", None),
        ] {
            assert_eq!(
                hosts.bucket(host).ok().as_ref().map(BucketName::as_str),
                expected,
                "{host}"
            );
        }
    }
}
