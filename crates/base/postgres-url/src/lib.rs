//! Parses the URL of a PostgreSQL database, with its choice of TLS.
//!
//! Each caller names its [`TlsDefault`] and its [`UrlScope`]. No [`UrlError`] quotes the URL, which may hold a password.

mod libpq;
#[cfg(test)]
mod tests;
mod tls;

use std::net::IpAddr;
use std::path::PathBuf;

use tokio_postgres::Config;
use tokio_postgres::config::{ChannelBinding, Host, SslMode};
pub use tokio_postgres_rustls::MakeRustlsConnect;

pub use crate::libpq::IGNORED_VARIABLES;
pub use crate::tls::{TlsChoice, TlsError};

/// A parsed URL. Its `Debug` form hides the password.
#[derive(Clone, Debug)]
pub struct PostgresUrl {
    /// The driver's settings. They require TLS or disable it, and never fall back.
    pub config: Config,
    /// Whether to use TLS, and with which authorities.
    pub tls: TlsChoice,
    /// The value of our own parameter `schema`. The caller validates it.
    pub schema: Option<String>,
    wish: TlsWish,
}

/// The meaning of a URL that neither requires nor disables TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsDefault {
    /// A missing `sslmode`, `prefer` and `allow` all mean plain text.
    Plain,
    /// A missing `sslmode` means verified TLS. The parser refuses `prefer` and `allow`.
    Verified,
}

/// The parameters that a URL may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UrlScope {
    /// Those of libpq, and our own `schema` and `check_hostname`.
    Full,
    /// Only `sslmode`, `options` and `application_name`, for a caller that opens the socket itself. The URL must name a
    /// user and escape the password, so that the caller can show the host.
    LoginOnly,
}

/// The fault of a URL. Each message continues "the PostgreSQL URL".
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UrlError {
    /// The scheme is not PostgreSQL's.
    #[error("must begin with postgres:// or postgresql://")]
    Scheme,
    /// The `sslmode` is unknown, or the [`TlsDefault`] refuses it.
    #[error("has an unknown sslmode: use verify-full for TLS, or disable")]
    Mode,
    /// A parameter is outside [`UrlScope::LoginOnly`].
    #[error("may have only the parameters sslmode, options and application_name")]
    OutOfScope,
    /// The escapes of `sslrootcert` are malformed.
    #[error("has an sslrootcert that is no path")]
    AuthorityPath,
    /// A plain connection names authorities.
    #[error("has sslrootcert, but would not use TLS: add sslmode=verify-full")]
    AuthorityUnused,
    /// The URL has `sslcert` or `sslkey`.
    #[error("names a client certificate, which is not supported: use a password")]
    ClientCertificate,
    /// This parameter of libpq asks for something that is not implemented.
    #[error("has a value of {0} that is not supported: remove that parameter")]
    Unsupported(&'static str),
    /// This variable of the environment has an unknown value.
    #[error("takes a default from the variable {0}, whose value is unknown: correct or unset it")]
    Variable(&'static str),
    /// `check_hostname=off` would accept any certificate of a public authority, or contradicts the mode.
    #[error("may have check_hostname=off only with sslmode=verify-ca and sslrootcert=FILE")]
    HostCheck,
    /// The syntax is wrong, or the driver refuses a parameter.
    #[error(
        "does not parse: it must be postgres://USER:PASSWORD@HOST:PORT/DATABASE?schema=NAME, with %XX for \
         letters like / ? # @ % in the password, and only parameters of libpq behind the ?"
    )]
    Malformed,
}

/// The demand of the URL's `sslmode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TlsWish {
    Undecided,
    Disabled,
    Required,
    /// As `Required`, but the URL may waive the check of the host's name.
    VerifyCa,
}

impl PostgresUrl {
    /// Reads `postgres://USER:PASSWORD@HOST:PORT/DATABASE?NAME=VALUE&…`.
    ///
    /// # Errors
    /// [`UrlError`].
    pub fn parse(url: &str, default: TlsDefault, scope: UrlScope) -> Result<Self, UrlError> {
        Self::parse_with_environment(url, default, scope, &|_| None)
    }

    /// As [`Self::parse`], with libpq's variables for the TLS and the password that the URL leaves open. No variable
    /// chooses the server, the user or the database.
    ///
    /// # Errors
    /// [`UrlError`].
    pub fn parse_with_environment(
        url: &str,
        default: TlsDefault,
        scope: UrlScope,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, UrlError> {
        let halves = match scope {
            // The password may hold a bare `?`.
            UrlScope::Full => url.rsplit_once('?'),
            UrlScope::LoginOnly => url.split_once('?'),
        };
        let (base, query) = halves.unwrap_or((url, ""));
        if !base.starts_with("postgres://") && !base.starts_with("postgresql://") {
            return Err(UrlError::Scheme);
        }
        // Otherwise a piece of the password could pass for the host, and be shown.
        if scope == UrlScope::LoginOnly && (base.matches('@').count() != 1 || query.contains('@')) {
            return Err(UrlError::Malformed);
        }

        let Parameters { wish, authority, schema, skips_host, for_driver } =
            Parameters::parse(query, default, scope)?;
        let for_driver = format!("{base}?{}", for_driver.join("&"));
        let mut config: Config = for_driver.parse().map_err(|_| UrlError::Malformed)?;
        let wish = match wish {
            Some(wish) => wish,
            None if uses_network(&config) => TlsWish::of_environment(variable, default)?,
            None => TlsWish::Undecided,
        };
        let tls = match (wish, default) {
            (TlsWish::Required | TlsWish::VerifyCa, _)
            | (TlsWish::Undecided, TlsDefault::Verified) => {
                let authority = authority.or_else(|| variable("PGSSLROOTCERT"));
                TlsChoice::Verified(authority.filter(|file| file != "system").map(PathBuf::from))
            }
            _ if authority.is_some() => return Err(UrlError::AuthorityUnused),
            _ => TlsChoice::Off,
        };
        let tls = match tls {
            tls if !skips_host => tls,
            TlsChoice::Verified(Some(file)) if wish == TlsWish::VerifyCa => {
                TlsChoice::AnyHost(file)
            }
            _ => return Err(UrlError::HostCheck),
        };

        // A bare `?` in a later value hides `sslmode` from us, but not from the driver.
        if tls == TlsChoice::Off && config.get_ssl_mode() == SslMode::Require {
            return Err(UrlError::Malformed);
        }
        config.ssl_mode(if tls == TlsChoice::Off { SslMode::Disable } else { SslMode::Require });
        complete_login(&mut config, query, variable)?;
        Ok(Self { config, tls, schema, wish })
    }

    /// Whether plain text may leave this machine although the URL has no `sslmode=disable`. Resolves no name.
    pub fn is_exposed_by_default(&self) -> bool {
        let is_local = match self.config.get_hostaddrs() {
            [] => self.config.get_hosts().iter().all(is_local_host),
            // The driver dials these in place of the hosts.
            addresses => addresses.iter().copied().all(is_loopback),
        };
        self.tls == TlsChoice::Off && self.wish == TlsWish::Undecided && !is_local
    }
}

/// The query of a URL.
#[derive(Default)]
struct Parameters {
    wish: Option<TlsWish>,
    authority: Option<String>,
    schema: Option<String>,
    skips_host: bool,
    for_driver: Vec<String>,
}

impl Parameters {
    fn parse(query: &str, default: TlsDefault, scope: UrlScope) -> Result<Self, UrlError> {
        let mut found = Self::default();
        for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
            match parameter.split_once('=') {
                Some(("sslmode", mode)) => found.wish = Some(TlsWish::parse(mode, default)?),
                Some(("options" | "application_name", _)) => {
                    found.for_driver.push(parameter.to_owned())
                }
                _ if scope == UrlScope::LoginOnly => return Err(UrlError::OutOfScope),
                Some(("schema", name)) => found.schema = Some(name.to_owned()),
                Some(("check_hostname", value @ ("on" | "off"))) => {
                    found.skips_host = value == "off"
                }
                Some(("sslrootcert", file)) => {
                    found.authority =
                        Some(types::percent::decode(file).ok_or(UrlError::AuthorityPath)?);
                }
                Some(("sslcert" | "sslkey", _)) => return Err(UrlError::ClientCertificate),
                Some((name, value)) => found.for_driver.extend(libpq::for_driver(name, value)?),
                None => found.for_driver.push(parameter.to_owned()),
            }
        }
        Ok(found)
    }
}

impl TlsWish {
    fn of_environment(
        variable: &dyn Fn(&str) -> Option<String>,
        default: TlsDefault,
    ) -> Result<Self, UrlError> {
        match variable("PGSSLMODE") {
            Some(mode) => Self::parse(&mode, default).or(Err(UrlError::Variable("PGSSLMODE"))),
            None if variable("PGREQUIRESSL").is_some_and(|it| it == "1") => Ok(Self::Required),
            None => Ok(Self::Undecided),
        }
    }

    fn parse(mode: &str, default: TlsDefault) -> Result<Self, UrlError> {
        match mode {
            "disable" => Ok(Self::Disabled),
            "allow" | "prefer" if default == TlsDefault::Plain => Ok(Self::Undecided),
            "require" | "verify-full" => Ok(Self::Required),
            "verify-ca" => Ok(Self::VerifyCa),
            _ => Err(UrlError::Mode),
        }
    }
}

fn uses_network(config: &Config) -> bool {
    !config.get_hostaddrs().is_empty()
        || config.get_hosts().iter().any(|host| matches!(host, Host::Tcp(_)))
}

fn complete_login(
    config: &mut Config,
    query: &str,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Result<(), UrlError> {
    if config.get_application_name().is_none() {
        config.application_name("undercroft");
    }
    if config.get_password().is_none()
        && let Some(password) = variable("PGPASSWORD")
    {
        config.password(password);
    }
    if !query.split('&').any(|parameter| parameter.starts_with("channel_binding=")) {
        match variable("PGCHANNELBINDING").as_deref() {
            Some("require") => {
                config.channel_binding(ChannelBinding::Require);
            }
            // A variable never weakens a login.
            None | Some("disable" | "prefer") => {}
            Some(_) => return Err(UrlError::Variable("PGCHANNELBINDING")),
        }
    }
    Ok(())
}

fn is_local_host(host: &Host) -> bool {
    match host {
        Host::Tcp(name) => {
            name.eq_ignore_ascii_case("localhost") || name.parse().is_ok_and(is_loopback)
        }
        #[cfg(unix)]
        Host::Unix(_) => true,
    }
}

fn is_loopback(address: IpAddr) -> bool {
    address.to_canonical().is_loopback()
}
