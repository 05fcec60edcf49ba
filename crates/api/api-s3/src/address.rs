//! What a request is about: the host and the path, decoded once into validated names. These same values are
//! authorised and stored under; nothing else in the crate looks at the path.

use types::{BucketName, InvalidName, ObjectKey};

use crate::error::{ApiError, ApiResult, Code};

/// The target of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// The service: `/`.
    Service,
    /// A bucket.
    Bucket(BucketName),
    /// An object.
    Object(BucketName, ObjectKey),
}

/// Base domains for virtual-host style, longest first.
#[derive(Clone, Debug)]
pub(crate) struct Domains(Vec<String>);

impl Domains {
    /// Lower-cased, without ports.
    pub(crate) fn new(domains: &[String]) -> Self {
        let mut domains: Vec<String> = domains
            .iter()
            .map(|d| strip_port(d.trim_matches('.')).to_ascii_lowercase())
            .filter(|d| !d.is_empty())
            .collect();
        domains.sort_by_key(|d| std::cmp::Reverse(d.len()));
        domains.dedup();
        Self(domains)
    }

    /// Whether the host is one of the domains, or lies under one.
    fn is_known(&self, host: &str) -> bool {
        self.0.iter().any(|domain| host == *domain) || self.bucket_of(host).is_some()
    }

    /// The longest domain that the host is or lies under.
    pub(crate) fn domain_of(&self, host: &str) -> Option<&str> {
        let host = strip_port(host).trim_end_matches('.').to_ascii_lowercase();
        let is_front = |front: &str| front.is_empty() || front.ends_with('.');
        self.0
            .iter()
            .map(String::as_str)
            .find(|domain| host.strip_suffix(domain).is_some_and(is_front))
    }

    /// The bucket that the host names, if it lies under one of the domains.
    pub(crate) fn bucket_of(&self, host: &str) -> Option<String> {
        let host = strip_port(host).trim_end_matches('.').to_ascii_lowercase();
        for domain in &self.0 {
            if host == *domain {
                return None;
            }
            let bucket = host.strip_suffix(domain.as_str()).and_then(|h| h.strip_suffix('.'));
            if let Some(bucket) = bucket {
                return Some(bucket.to_owned());
            }
        }
        None
    }
}

/// The host that a request was sent to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Host {
    name: String,
    /// Buckets that the host would name if it lay under a domain that is not in `--domain`. Empty when the server knows
    /// what the host is.
    pub(crate) buckets: Vec<BucketName>,
}

/// Most labels of a host that are taken for a bucket's name.
const BUCKET_LABELS_MAX: usize = 6;

impl Host {
    /// Of a host header.
    pub(crate) fn new(host: &str, domains: &Domains) -> Self {
        let name = strip_port(host).trim_end_matches('.').to_ascii_lowercase();
        let mut buckets = Vec::new();
        if !domains.is_known(&name) && !is_machine(&name) {
            let dots = name.match_indices('.').take(BUCKET_LABELS_MAX);
            let fronts = dots.filter_map(|(at, _)| name.get(..at));
            buckets.extend(fronts.filter_map(|front| BucketName::new(front).ok()));
        }
        Self { name: clip(&name), buckets }
    }

    /// The host, and the domain that it would lie under if it named a bucket; `None` when the server knows what it is.
    pub(crate) fn name_and_domain(&self) -> Option<(&str, &str)> {
        let bucket = self.buckets.first()?;
        Some((&self.name, self.name.get(bucket.as_str().len() + 1..)?))
    }
}

/// Whether a host can only be a machine, a container or a service, which has no buckets in front of it: an address, a
/// name without a dot, or a service of Kubernetes (`NAME.NAMESPACE.svc`, with or without the cluster's domain).
fn is_machine(name: &str) -> bool {
    let is_address = name.starts_with('[') || name.parse::<std::net::IpAddr>().is_ok();
    is_address || !name.contains('.') || name.split('.').nth(2) == Some("svc")
}

impl Target {
    /// Of a host header and a path as it was sent.
    pub(crate) fn resolve(host: &str, raw_path: &str, domains: &Domains) -> ApiResult<Self> {
        let path = types::percent::decode(raw_path).ok_or(Code::InvalidUri)?;
        let path = path.strip_prefix('/').ok_or(Code::InvalidUri)?;
        let virtual_bucket = domains.bucket_of(host);
        let (bucket, key) = match &virtual_bucket {
            Some(bucket) => (bucket.as_str(), path),
            None if path.is_empty() => return Ok(Self::Service),
            None if path == "WriteGetObjectResponse" => return Err(ApiError::unbuilt(path)),
            None => path.split_once('/').unwrap_or((path, "")),
        };
        let bucket = parse_bucket(bucket)?;
        if key.is_empty() {
            return Ok(Self::Bucket(bucket));
        }
        Ok(Self::Object(bucket, parse_key(key)?))
    }

    /// The bucket, if there is one.
    pub(crate) fn bucket(&self) -> Option<&BucketName> {
        match self {
            Self::Service => None,
            Self::Bucket(bucket) | Self::Object(bucket, _) => Some(bucket),
        }
    }

    /// The key, if there is one.
    pub(crate) fn key(&self) -> Option<&ObjectKey> {
        match self {
            Self::Service | Self::Bucket(_) => None,
            Self::Object(_, key) => Some(key),
        }
    }

    /// As errors name it.
    pub(crate) fn resource(&self) -> String {
        match self {
            Self::Service => "/".to_owned(),
            Self::Bucket(bucket) => format!("/{bucket}"),
            Self::Object(bucket, key) => ["/", bucket.as_str(), "/", key.as_str()].concat(),
        }
    }
}

/// A bucket's name, or `InvalidBucketName`.
pub(crate) fn parse_bucket(text: &str) -> ApiResult<BucketName> {
    BucketName::new(text)
        .map_err(|_| ApiError::new(Code::InvalidBucketName).detail("BucketName", clip(text)))
}

/// An object's key, or the error that AWS gives.
pub(crate) fn parse_key(text: &str) -> ApiResult<ObjectKey> {
    ObjectKey::new(text).map_err(|error| match error {
        InvalidName::TooLong => ApiError::new(Code::KeyTooLong)
            .detail("Size", text.len().to_string())
            .detail("MaxSizeAllowed", types::limits::OBJECT_KEY_MAX_BYTES.to_string()),
        InvalidName::TooShort | InvalidName::Malformed => {
            ApiError::with(Code::InvalidArgument, "A key must be specified.")
        }
    })
}

/// At most 128 characters of what a client sent, for an error.
pub(crate) fn clip(text: &str) -> String {
    text.chars().take(128).collect()
}

/// The host without its port.
pub(crate) fn strip_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|b| b.is_ascii_digit()) && !name.contains(':') => {
            name
        }
        _ => host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(host: &str, path: &str) -> Result<String, Code> {
        let domains = Domains::new(&["localhost".to_owned(), "s3.example.com:9000".to_owned()]);
        match Target::resolve(host, path, &domains) {
            Ok(Target::Object(bucket, key)) => Ok(format!("{bucket}|{key}")),
            Ok(Target::Bucket(bucket)) => Ok(bucket.to_string()),
            Ok(Target::Service) => Ok("service".to_owned()),
            Err(error) => Err(error.code()),
        }
    }

    #[test]
    fn path_style() {
        for (path, expected) in [
            ("/", "service"),
            ("/abc", "abc"),
            ("/abc/", "abc"),
            ("/abc/k", "abc|k"),
            ("/abc//", "abc|/"),
            ("/abc//k", "abc|/k"),
            ("/abc/../../etc", "abc|../../etc"),
            ("/abc/%2e%2e/x", "abc|../x"),
            ("/abc/a%252Fb", "abc|a%2Fb"),
            ("/abc/a+b%20c", "abc|a+b c"),
            ("/abc%2Fk", "abc|k"),
            ("/abc/%F0%9F%A6%80", "abc|🦀"),
        ] {
            for host in ["127.0.0.1:9000", "localhost", "[::1]:9000", "other.example.com"] {
                assert_eq!(resolve(host, path).as_deref(), Ok(expected), "{host} {path}");
            }
        }
    }

    #[test]
    fn virtual_host_style() {
        for (host, path, expected) in [
            ("abc.localhost:9000", "/", "abc"),
            ("abc.localhost", "/k/l", "abc|k/l"),
            ("ABC.LocalHost", "//k", "abc|/k"),
            ("a.b.c.s3.example.com", "/k", "a.b.c|k"),
            ("s3.example.com:9000", "/abc/k", "abc|k"),
        ] {
            assert_eq!(resolve(host, path).as_deref(), Ok(expected), "{host} {path}");
        }
    }

    #[test]
    fn a_host_may_name_a_bucket_under_a_domain_that_is_not_known() {
        let domains = Domains::new(&["localhost".to_owned(), "s3.example.com".to_owned()]);
        let buckets = |host| {
            Host::new(host, &domains).buckets.iter().map(ToString::to_string).collect::<Vec<_>>()
        };
        assert_eq!(buckets("photos.store.example:9000"), ["photos", "photos.store"]);
        assert_eq!(buckets("s3.internal"), [""; 0], "no bucket has a name of two letters");
        for known in [
            "localhost:9000",
            "photos.localhost",
            "s3.example.com",
            "photos.s3.example.com",
            "127.0.0.1:9000",
            "[::1]:9000",
            "[::ffff:127.0.0.1]",
            "undercroft:9000",
            "undercroft_server",
            "undercroft.storage.svc",
            "undercroft.storage.svc.cluster.local:9000",
            "",
        ] {
            assert_eq!(buckets(known), [""; 0], "{known}");
        }
        assert_eq!(
            buckets("photos.undercroft.storage.svc").first().map(String::as_str),
            Some("photos")
        );
        let host = Host::new("photos.store.example:9000", &domains);
        assert_eq!(host.name_and_domain(), Some(("photos.store.example", "store.example")));
    }

    #[test]
    fn bad_paths_are_refused() {
        let long = format!("/abc/{}", "k".repeat(1025));
        for (host, path, code) in [
            ("h", "*", Code::InvalidUri),
            ("h", "", Code::InvalidUri),
            ("h", "/abc/%", Code::InvalidUri),
            ("h", "/abc/%ff", Code::InvalidUri),
            ("h", "//abc", Code::InvalidBucketName),
            ("h", "/ABC/k", Code::InvalidBucketName),
            ("h", "/../k", Code::InvalidBucketName),
            ("x.localhost", "/k", Code::InvalidBucketName),
            ("h", long.as_str(), Code::KeyTooLong),
        ] {
            assert_eq!(resolve(host, path), Err(code), "{host} {path}");
        }
    }

    proptest::proptest! {
        #[test]
        fn every_key_survives_the_path(key in "\\PC{1,40}|[./%?+ ]{1,9}") {
            let path = format!("/abc/{}", crate::query::encode_url(&key));
            proptest::prop_assert_eq!(resolve("h", &path), Ok(format!("abc|{key}")));
        }

        #[test]
        fn any_path_is_survived(host in ".{0,20}", path in "/?.{0,40}") {
            let _ = resolve(&host, &path);
        }
    }
}
