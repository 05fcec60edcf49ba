//! The configuration of a static website (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/WebsiteHosting.html>).

const RULES_MAX: usize = 50;
const REDIRECT_STATUSES: [u32; 7] = [301, 302, 303, 304, 305, 307, 308];

/// A bucket's website. It has either `redirect_all` alone, or an index document.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WebsiteRules {
    /// The name that completes the path of a folder, such as `index.html`.
    #[prost(string, optional, tag = "1")]
    pub index_suffix: Option<String>,
    /// The key of the page for errors of the class 4xx.
    #[prost(string, optional, tag = "2")]
    pub error_key: Option<String>,
    /// The host and protocol that take every request.
    #[prost(message, optional, tag = "3")]
    pub redirect_all: Option<RedirectTarget>,
    /// The first rule that matches a request redirects it.
    #[prost(message, repeated, tag = "4")]
    pub routing: Vec<RoutingRule>,
}

/// A redirect, and the conditions under which it applies.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RoutingRule {
    /// The rule applies only to keys with this prefix.
    #[prost(string, optional, tag = "1")]
    pub key_prefix: Option<String>,
    /// The rule applies only after an error with this HTTP status.
    #[prost(uint32, optional, tag = "2")]
    pub error_status: Option<u32>,
    /// The redirect.
    #[prost(message, required, tag = "3")]
    pub target: RedirectTarget,
}

/// The parts of a URL that a redirect replaces.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RedirectTarget {
    /// `http` or `https`.
    #[prost(string, optional, tag = "1")]
    pub protocol: Option<String>,
    /// The host. As on AWS, a port and a path may follow it.
    #[prost(string, optional, tag = "2")]
    pub host: Option<String>,
    /// Replaces the prefix that the rule matched.
    #[prost(string, optional, tag = "3")]
    pub key_prefix: Option<String>,
    /// Replaces the whole key.
    #[prost(string, optional, tag = "4")]
    pub key: Option<String>,
    /// The reply's HTTP status; 301 by default.
    #[prost(uint32, optional, tag = "5")]
    pub status: Option<u32>,
}

/// A fault in a website's configuration. The messages are AWS's where it has one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidWebsite {
    /// `RedirectAllRequestsTo` is not alone.
    #[error("RedirectAllRequestsTo cannot be provided in conjunction with other Routing Rules.")]
    RedirectAllWithOthers,
    /// The index document is missing.
    #[error("A value for IndexDocument Suffix must be provided if RedirectAllRequestsTo is empty")]
    NoIndex,
    /// The index suffix is empty or has a slash.
    #[error("The IndexDocument Suffix is not well formed")]
    IndexSuffix,
    /// The error document's key is empty.
    #[error("The ErrorDocument Key is not well formed")]
    ErrorKey,
    /// There are more than 50 routing rules.
    #[error(
        "{0} routing rules provided, the number of routing rules in a website configuration is limited to {RULES_MAX}."
    )]
    TooManyRules(usize),
    /// A protocol is unknown.
    #[error(
        "Invalid protocol, protocol can be http or https. If not defined the protocol will be selected automatically."
    )]
    Protocol,
    /// A host cannot stand in a URL.
    #[error(
        "The HostName \"{0}\" is not valid. Give a name such as example.com, without a protocol."
    )]
    HostName(String),
    /// A redirect replaces both the key and its prefix.
    #[error("You can only define ReplaceKeyPrefix or ReplaceKey but not both.")]
    TwoReplacements,
    /// A redirect has no field.
    #[error(
        "A Redirect must have at least one of Protocol, HostName, ReplaceKeyPrefixWith, ReplaceKeyWith and HttpRedirectCode."
    )]
    EmptyRedirect,
    /// A redirect's status is not one of a redirect.
    #[error("The provided HTTP redirect code ({0}) is not valid. Valid codes are 3XX except 300.")]
    RedirectStatus(u32),
    /// A condition's status is not one of an error.
    #[error("The provided HTTP error code ({0}) is not valid. Valid codes are 4XX or 5XX.")]
    ErrorStatus(u32),
}

impl WebsiteRules {
    /// Validates the configuration as AWS does.
    ///
    /// # Errors
    /// The first fault.
    pub fn validate(&self) -> Result<(), InvalidWebsite> {
        if let Some(target) = &self.redirect_all {
            let is_alone =
                self.index_suffix.is_none() && self.error_key.is_none() && self.routing.is_empty();
            return if is_alone {
                target.validate()
            } else {
                Err(InvalidWebsite::RedirectAllWithOthers)
            };
        }
        let suffix = self.index_suffix.as_ref().ok_or(InvalidWebsite::NoIndex)?;
        if suffix.is_empty() || suffix.contains('/') {
            return Err(InvalidWebsite::IndexSuffix);
        }
        if self.error_key.as_ref().is_some_and(String::is_empty) {
            return Err(InvalidWebsite::ErrorKey);
        }
        if self.routing.len() > RULES_MAX {
            return Err(InvalidWebsite::TooManyRules(self.routing.len()));
        }
        self.routing.iter().try_for_each(|rule| match rule.error_status {
            Some(status) if !(400..600).contains(&status) => {
                Err(InvalidWebsite::ErrorStatus(status))
            }
            _ => rule.target.validate(),
        })
    }

    /// The key of the object that answers a request for `key`: the index document, if `key` is empty or ends in a slash.
    pub fn page_key(&self, key: &str) -> String {
        let suffix = self.index_suffix.as_deref().filter(|_| is_folder(key));
        format!("{key}{}", suffix.unwrap_or_default())
    }

    /// The index document that makes `key` a folder whose slash is missing.
    pub fn folder_index(&self, key: &str) -> Option<String> {
        let suffix = self.index_suffix.as_ref().filter(|_| !is_folder(key))?;
        Some(format!("{key}/{suffix}"))
    }
}

fn is_folder(key: &str) -> bool {
    key.is_empty() || key.ends_with('/')
}

impl RedirectTarget {
    fn validate(&self) -> Result<(), InvalidWebsite> {
        let is_host = |host: &str| {
            let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b'\\';
            let begins_well = host.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '[');
            begins_well && host.bytes().all(is_plain) && !host.contains("://")
        };
        if *self == Self::default() {
            return Err(InvalidWebsite::EmptyRedirect);
        }
        if !matches!(self.protocol.as_deref(), None | Some("http" | "https")) {
            return Err(InvalidWebsite::Protocol);
        }
        if let Some(host) = self.host.as_ref().filter(|host| !is_host(host)) {
            return Err(InvalidWebsite::HostName(host.clone()));
        }
        if self.key.is_some() && self.key_prefix.is_some() {
            return Err(InvalidWebsite::TwoReplacements);
        }
        let status = self.status.filter(|status| !REDIRECT_STATUSES.contains(status));
        status.map_or(Ok(()), |status| Err(InvalidWebsite::RedirectStatus(status)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn site(index: &str) -> WebsiteRules {
        WebsiteRules { index_suffix: Some(index.to_owned()), ..WebsiteRules::default() }
    }

    #[test]
    fn folders_have_index_documents() {
        let keys = ["", "a/", "a/b"];
        assert_eq!(keys.map(|key| site("i").page_key(key)), ["i", "a/i", "a/b"]);
        assert_eq!(keys.map(|key| site("i").folder_index(key)), [None, None, Some("a/b/i".into())]);
    }

    #[test]
    fn validation_names_the_fault() {
        use InvalidWebsite as Fault;
        let text = |text: &str| Some(text.to_owned());
        let to = |host| RedirectTarget { host: text(host), ..RedirectTarget::default() };
        let routed = |count, error_status, target| WebsiteRules {
            routing: vec![RoutingRule { key_prefix: None, error_status, target }; count],
            ..site("i")
        };
        let one = |target| routed(1, None, target);
        assert_eq!(routed(50, Some(404), to("example.com:8080/blog")).validate(), Ok(()));
        for (rules, fault) in [
            (WebsiteRules::default(), Fault::NoIndex),
            (site(""), Fault::IndexSuffix),
            (site("a/i"), Fault::IndexSuffix),
            (WebsiteRules { error_key: text(""), ..site("i") }, Fault::ErrorKey),
            (
                WebsiteRules { redirect_all: Some(to("a")), ..site("i") },
                Fault::RedirectAllWithOthers,
            ),
            (routed(51, None, to("a")), Fault::TooManyRules(51)),
            (routed(1, Some(200), to("a")), Fault::ErrorStatus(200)),
            (one(RedirectTarget::default()), Fault::EmptyRedirect),
            (one(to("")), Fault::HostName(String::new())),
            (one(to("a\r\nb")), Fault::HostName("a\r\nb".into())),
            (one(to("https://a")), Fault::HostName("https://a".into())),
            (one(RedirectTarget { protocol: text("ftp"), ..to("a") }), Fault::Protocol),
            (one(RedirectTarget { status: Some(300), ..to("a") }), Fault::RedirectStatus(300)),
            (
                one(RedirectTarget { key: text("k"), key_prefix: text(""), ..to("a") }),
                Fault::TwoReplacements,
            ),
        ] {
            assert_eq!(rules.validate(), Err(fault));
        }
    }
}
