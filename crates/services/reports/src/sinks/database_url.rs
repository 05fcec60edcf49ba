//! The URL of a report's database. An error quotes none of it, because it may hold a password.

use outbound::Endpoint;
use postgres_url::{PostgresUrl, TlsChoice, TlsDefault, UrlError, UrlScope};
use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode};

use crate::error::SinkError;
use crate::record::SinkSecret;

const DEFAULT_PORT: u16 = 5432;
const MALFORMED: &str = "write a database as postgres://USER[:PASSWORD]@HOST[:PORT]/DATABASE, with one host on the \
     network, and %XX for @ / ? % in the password";
const WEAK_MODE: &str = "this sslmode is not supported, because a report never falls back to plain text: use \
     sslmode=verify-full, the default, or sslmode=disable";
const OTHER_PARAMETER: &str = "the URL may have only the parameters sslmode, options and application_name; the \
     server takes a private CA from --outbound-ca-file";

pub(super) struct DatabaseUrl {
    pub(super) endpoint: Endpoint,
    /// For a connection that is already open, and has TLS if the endpoint asks for it.
    pub(super) login: Config,
}

impl DatabaseUrl {
    pub(super) fn parse(secret: &SinkSecret) -> Result<Self, SinkError> {
        let malformed = || SinkError::Unusable(MALFORMED);
        let parsed = PostgresUrl::parse(&secret.url, TlsDefault::Verified, UrlScope::LoginOnly);
        let url = parsed.map_err(|error| match error {
            UrlError::Mode => SinkError::Unusable(WEAK_MODE),
            UrlError::OutOfScope => SinkError::Unusable(OTHER_PARAMETER),
            _ => malformed(),
        })?;
        let is_tls = url.tls != TlsChoice::Off;
        let mut login = url.config;
        let host = match login.get_hosts() {
            [Host::Tcp(host)] if host.contains(':') => format!("[{host}]"),
            [Host::Tcp(host)] => host.clone(),
            _ => return Err(malformed()),
        };
        let port = login.get_ports().first().copied().unwrap_or(DEFAULT_PORT);
        if let Some(password) = &secret.credential {
            login.password(password);
        }
        login.ssl_mode(SslMode::Disable);
        Ok(Self { endpoint: Endpoint::parse(&host, port, is_tls)?, login })
    }

    pub(super) fn address(&self) -> String {
        let user = self.login.get_user().unwrap_or_default();
        let database = self.login.get_dbname().unwrap_or(user);
        format!("postgres://{}@{}/{}", user.escape_debug(), self.endpoint, database.escape_debug())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(rest: &str) -> Result<(String, bool), String> {
        let secret = SinkSecret { url: format!("postgres://{rest}"), credential: None };
        let url = DatabaseUrl::parse(&secret).map_err(|error| error.to_string())?;
        Ok((url.address(), url.endpoint.is_tls))
    }

    #[test]
    fn tls_is_the_default_and_the_address_has_no_password() {
        for (url, address, is_tls) in [
            ("u:sesame@db.example/bi", "postgres://u@db.example:5432/bi", true),
            ("u@[::1]:7/bi?sslmode=require", "postgres://u@[::1]:7/bi", true),
            (
                "u:a%40b@db?sslmode=disable&options=-csearch_path%3Dx",
                "postgres://u@db:5432/u",
                false,
            ),
        ] {
            assert_eq!(parse(url), Ok((address.to_owned(), is_tls)));
        }
    }

    #[test]
    fn a_refusal_names_the_remedy() {
        for (url, why) in [
            ("u@db/bi?sslmode=prefer", WEAK_MODE),
            ("u@db/bi?sslrootcert=ca.pem", OTHER_PARAMETER),
            ("u:open@sesame/x@db/bi", MALFORMED),
            ("u:open?sesame@db/bi", MALFORMED),
            ("u@one,two/bi", MALFORMED),
            ("u@%2Fsockets/bi", MALFORMED),
            ("db/bi", MALFORMED),
        ] {
            assert_eq!(parse(url), Err(why.to_owned()), "{url}");
        }
    }
}
