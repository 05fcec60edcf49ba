//! Chooses the proxy for a target.

use std::io;
use std::sync::Arc;

use http::{HeaderValue, Uri};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};

use crate::Endpoint;

/// The meaning of `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`. The default has no proxy. `Debug` omits credentials.
#[derive(Clone, Debug, Default)]
pub struct ProxyRules(Option<Arc<Matcher>>);

pub(crate) struct ChosenProxy {
    pub(crate) endpoint: Endpoint,
    pub(crate) authorization: Option<HeaderValue>,
}

impl ProxyRules {
    /// Reads the three variables. As in curl, a name in lower case wins.
    pub(crate) fn new(variable: impl Fn(&str) -> Option<String>) -> io::Result<Self> {
        let read = |name: &str| {
            let values = [variable(&name.to_ascii_lowercase()), variable(name)];
            let mut values = values.iter().flatten().map(|value| value.trim());
            values.find(|value| !value.is_empty()).unwrap_or_default().to_owned()
        };
        let url = |name: &str| match read(name) {
            url if url.is_empty() || is_usable(&url) => Ok(url),
            _ => Err(io::Error::other(format!(
                "{name} must have the form http://[USER:PASSWORD@]HOST[:PORT], with %XX for special characters"
            ))),
        };
        let matcher = Matcher::builder().http(url("HTTP_PROXY")?).https(url("HTTPS_PROXY")?);
        // The library knows no `*.domain`, and applies `*` only to names.
        let exempt = read("NO_PROXY").replace("*.", ".");
        let is_off = exempt.split(',').any(|entry| entry.trim() == "*");
        Ok(Self((!is_off).then(|| Arc::new(matcher.no(exempt).build_lossy()))))
    }

    /// The proxy for `uri`, whose server is `target`. A proxy would take a local address for its own.
    pub(crate) fn choose(&self, uri: &Uri, target: &Endpoint) -> Option<ChosenProxy> {
        let matcher = self.0.as_ref()?;
        match target.literal_address().map(|address| address.to_canonical()) {
            Some(address) if address.is_loopback() || address.is_unspecified() => None,
            _ => chosen(matcher.intercept(uri)?),
        }
    }
}

/// The library skips a malformed URL in silence, and takes the part of a password before a `/` for the port.
fn is_usable(url: &str) -> bool {
    let found =
        Matcher::builder().http(url).build_lossy().intercept(&Uri::from_static("http://any"));
    let after_host = url.split_once("://").map_or(url, |(_, rest)| rest).trim_end_matches('/');
    found.and_then(chosen).is_some() && !after_host.contains(['/', '?', '#'])
}

fn chosen(found: Intercept) -> Option<ChosenProxy> {
    let endpoint = Endpoint::of_uri(found.uri()).ok().filter(|endpoint| !endpoint.is_tls)?;
    Some(ChosenProxy { endpoint, authorization: found.basic_auth().cloned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(variables: &[(&str, &str)]) -> io::Result<ProxyRules> {
        ProxyRules::new(|name| variables.iter().find(|it| it.0 == name).map(|it| it.1.to_owned()))
    }

    fn proxy_for(rules: &ProxyRules, url: &str) -> Option<String> {
        let uri = url.parse().unwrap();
        rules.choose(&uri, &Endpoint::of_uri(&uri).unwrap()).map(|it| it.endpoint.to_string())
    }

    #[test]
    fn the_variables_choose_the_proxy() {
        let all = rules(&[
            ("HTTP_PROXY", "loses:1"),
            ("http_proxy", "plain:1"),
            ("https_proxy", ""),
            ("HTTPS_PROXY", "http://user:secret@tunnel/"),
            ("NO_PROXY", "corp.test, *.lan.test,10.0.0.0/8"),
        ]);
        let all = all.unwrap();
        assert_eq!(proxy_for(&all, "http://a.test").unwrap(), "plain:1");
        assert_eq!(proxy_for(&all, "https://notcorp.test").unwrap(), "tunnel:80");
        let direct =
            "corp.test a.corp.test a.lan.test 10.1.2.3 LOCALHOST 127.0.0.2 [::1] [::ffff:7f00:1]";
        for host in direct.split(' ') {
            assert_eq!(proxy_for(&all, &format!("https://{host}")), None, "{host}");
        }
        assert!(!format!("{all:?}").contains("secret"));
        let off = rules(&[("HTTP_PROXY", "plain:1"), ("no_proxy", "*")]).unwrap();
        assert_eq!(proxy_for(&off, "http://192.0.2.1"), None);
    }

    #[test]
    fn an_unusable_proxy_is_refused_without_a_quote() {
        for url in
            ["socks5://secret", "https://secret", "http://u:1/secret@p", "u:a@secret@p", "se cret"]
        {
            let error = rules(&[("HTTPS_PROXY", url)]).expect_err(url).to_string();
            assert!(error.starts_with("HTTPS_PROXY must") && !error.contains("cret"), "{error}");
        }
    }
}
