//! Builds the redirects of a website. A visitor's path reaches a `Location` only encoded and behind a slash, so it cannot choose the host.

use types::percent;

use crate::website::{RedirectTarget, RoutingRule, WebsiteRules};

const INVISIBLE: &percent::AsciiSet = &percent::CONTROLS.add(b' ');

/// A visitor's request.
#[derive(Clone, Copy, Debug)]
pub struct PageRequest<'a> {
    /// Set when the visitor used TLS.
    pub is_secure: bool,
    /// The host and port. The caller has validated them.
    pub host: &'a str,
    /// The decoded path, without its first slash.
    pub key: &'a str,
    /// The query as it was sent.
    pub query: Option<&'a str>,
}

/// A reply that sends the visitor elsewhere.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Redirection {
    /// The HTTP status.
    pub status: u32,
    /// The value of `Location`: visible ASCII.
    pub location: String,
}

impl Redirection {
    /// Adds the missing slash to the path of a folder. As on AWS, the query is dropped.
    pub fn to_folder(key: &str) -> Self {
        let path = percent::encode(key, percent::PATH).to_string();
        // A browser would read the text behind `//` as a host.
        let location = match path.strip_prefix('/') {
            Some(rest) => format!("/%2F{rest}/"),
            None => format!("/{path}/"),
        };
        Self { status: 302, location }
    }
}

impl WebsiteRules {
    /// The redirect for a request: before the object is read if `error_status` is `None`, else after that error.
    pub fn redirection(
        &self,
        request: PageRequest<'_>,
        error_status: Option<u16>,
    ) -> Option<Redirection> {
        if let Some(target) = &self.redirect_all {
            return Some(target.apply(request, request.key));
        }
        let applies = |rule: &&RoutingRule| rule.error_status == error_status.map(u32::from);
        self.routing.iter().filter(applies).find_map(|rule| {
            let rest = request.key.strip_prefix(rule.key_prefix.as_deref().unwrap_or_default())?;
            Some(rule.target.apply(request, rest))
        })
    }
}

impl RedirectTarget {
    /// `rest` is the key without the prefix that the rule matched.
    fn apply(&self, request: PageRequest<'_>, rest: &str) -> Redirection {
        let own_protocol = if request.is_secure { "https" } else { "http" };
        let protocol = self.protocol.as_deref().unwrap_or(own_protocol);
        let host = self.host.as_deref().unwrap_or(request.host);
        // The owner's text may have a query or a fragment, such as `#!/`.
        let (replacement, kept) = match (&self.key, &self.key_prefix) {
            (Some(key), _) => (key.as_str(), ""),
            (None, Some(prefix)) => (prefix.as_str(), rest),
            (None, None) => ("", request.key),
        };
        let mut location = format!("{protocol}://{host}/{replacement}");
        location.extend(percent::encode(kept, percent::PATH));
        if let Some(query) = request.query.filter(|_| !location.contains('?')) {
            location.push('?');
            location.push_str(query);
        }
        let location = percent::encode(&location, INVISIBLE).to_string();
        Redirection { status: self.status.unwrap_or(301), location }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &str) -> Option<String> {
        Some(text.to_owned())
    }

    fn request(key: &str) -> PageRequest<'_> {
        PageRequest { is_secure: false, host: "site.test:81", key, query: None }
    }

    fn site() -> WebsiteRules {
        let to = |prefix| RedirectTarget { key_prefix: text(prefix), ..RedirectTarget::default() };
        let rule =
            |key_prefix, error_status, target| RoutingRule { key_prefix, error_status, target };
        let away = RedirectTarget {
            protocol: text("https"),
            host: text("other.test"),
            key_prefix: None,
            key: text("gone ü.html?why=old"),
            status: Some(307),
        };
        let routing = vec![
            rule(None, Some(404), to("#!/")),
            rule(text("docs/"), None, to("")),
            rule(text("old"), None, away),
        ];
        WebsiteRules { routing, ..WebsiteRules::default() }
    }

    #[test]
    fn rules_replace_parts_of_the_url() {
        for (key, error_status, expected) in [
            ("docs/a b?", None, Some((301, "http://site.test:81/a%20b%3F?q=1"))),
            ("older", None, Some((307, "https://other.test/gone%20%C3%BC.html?why=old"))),
            ("page", None, None),
            ("page", Some(403), None),
            ("page", Some(404), Some((301, "http://site.test:81/#!/page?q=1"))),
        ] {
            let request = PageRequest { query: Some("q=1"), ..request(key) };
            let found = site().redirection(request, error_status);
            assert_eq!(found.as_ref().map(|to| (to.status, to.location.as_str())), expected);
        }
    }

    #[test]
    fn a_redirect_of_everything_keeps_the_protocol_and_the_path() {
        let target = RedirectTarget { host: text("other.test"), ..RedirectTarget::default() };
        let site = WebsiteRules { redirect_all: Some(target), ..WebsiteRules::default() };
        let found = site.redirection(PageRequest { is_secure: true, ..request("a/") }, None);
        assert_eq!(
            found,
            Some(Redirection { status: 301, location: "https://other.test/a/".into() })
        );
    }

    proptest::proptest! {
        #[test]
        fn a_path_chooses_no_host_and_adds_no_header(key in "[/\\\\@:.a\r\n\t é]{1,12}") {
            let folder = Redirection::to_folder(&key).location;
            proptest::prop_assert!(folder.starts_with('/') && !folder.starts_with("//"));
            let routed = site().redirection(request(&format!("docs/{key}")), None).expect("a rule");
            proptest::prop_assert!(routed.location.starts_with("http://site.test:81/"));
            let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b'\\';
            proptest::prop_assert!(folder.bytes().chain(routed.location.bytes()).all(is_plain));
        }
    }
}
