//! Where the collector is.

use std::fmt;
use std::str::FromStr;

use outbound::TargetUrl;

/// Where OTLP has traces, below the URL that people configure.
const TRACES: &str = "/v1/traces";

/// A collector that takes OTLP over HTTP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint(pub(crate) TargetUrl);

/// The text is not the URL of a collector.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "expected an http or https URL such as http://localhost:4318, without credentials and query"
)]
pub struct EndpointError;

impl Endpoint {
    /// The URL as it stands, without the usual path of traces.
    pub(crate) fn exact(text: &str) -> Result<Self, EndpointError> {
        let url = text.parse::<TargetUrl>().ok().filter(|url| !url.path().contains('?'));
        url.map(Self).ok_or(EndpointError)
    }
}

impl FromStr for Endpoint {
    type Err = EndpointError;

    fn from_str(text: &str) -> Result<Self, EndpointError> {
        let Self(url) = Self::exact(text)?;
        let base = url.path().trim_end_matches('/');
        let base = base.strip_suffix(TRACES).unwrap_or(base);
        format!("{}{base}{TRACES}", url.endpoint().origin())
            .parse()
            .map(Self)
            .or(Err(EndpointError))
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.0.endpoint().origin(), self.0.path())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_read_as_others_read_them() {
        let read = |text: &str| text.parse::<Endpoint>().map(|endpoint| endpoint.to_string());
        for (text, means) in [
            ("http://localhost:4318", "http://localhost:4318/v1/traces"),
            ("http://localhost:4318/", "http://localhost:4318/v1/traces"),
            ("http://collector/otlp/", "http://collector:80/otlp/v1/traces"),
            ("https://collector", "https://collector:443/v1/traces"),
            ("http://[::1]:4318/v1/traces", "http://[::1]:4318/v1/traces"),
        ] {
            assert_eq!(read(text).as_deref(), Ok(means), "{text}");
        }
        for text in [
            "",
            "localhost",
            "localhost:4318",
            "/v1",
            "grpc://host:4317",
            "http://u:p@host",
            "http://host?a=b",
        ] {
            assert_eq!(read(text), Err(EndpointError), "{text}");
        }
    }
}
