//! The URL of a database. What is wrong with one is said without showing any of it: it holds a password.

use kv::KvError;
use postgres_url::{PostgresUrl, TlsChoice, TlsDefault, UrlScope};
use tokio_postgres::Config;
use tokio_postgres::config::{Host, TargetSessionAttrs};

/// The schema of a URL that names none.
const DEFAULT_SCHEMA: &str = "undercroft";
/// Longest name of a schema: the channel's name is longer, and both must fit into PostgreSQL's 63 bytes.
const SCHEMA_MAX_BYTES: usize = 48;

/// Where a store is.
#[derive(Clone)]
pub(super) struct Place {
    /// How to connect. Its `Debug` hides the password.
    pub(super) config: Config,
    /// The schema that holds the tables.
    pub(super) schema: String,
    pub(super) tls: TlsChoice,
    pub(super) is_exposed_by_default: bool,
}

impl Place {
    /// How to connect to each of the hosts by itself: the library would let the first take all the time there is.
    pub(super) fn each_host(&self) -> Vec<Config> {
        let all = &self.config;
        let count = all.get_hosts().len().max(all.get_hostaddrs().len());
        if count < 2 {
            return vec![all.clone()];
        }
        (0..count).map(|index| one_host(all, index)).collect()
    }
}

/// The same of one host only.
fn one_host(all: &Config, index: usize) -> Config {
    let mut one = Config::new();
    match all.get_hosts().get(index) {
        Some(Host::Tcp(name)) => {
            one.host(name.as_str());
        }
        #[cfg(unix)]
        Some(Host::Unix(path)) => {
            one.host_path(path);
        }
        None => {}
    }
    if let Some(address) = all.get_hostaddrs().get(index) {
        one.hostaddr(*address);
    }
    let ports = all.get_ports();
    if let Some(port) = ports.get(index).or_else(|| ports.first()) {
        one.port(*port);
    }
    if let Some(user) = all.get_user() {
        one.user(user);
    }
    if let Some(password) = all.get_password() {
        one.password(password);
    }
    if let Some(name) = all.get_dbname() {
        one.dbname(name);
    }
    if let Some(options) = all.get_options() {
        one.options(options);
    }
    if let Some(name) = all.get_application_name() {
        one.application_name(name);
    }
    if let Some(limit) = all.get_connect_timeout() {
        one.connect_timeout(*limit);
    }
    if let Some(limit) = all.get_tcp_user_timeout() {
        one.tcp_user_timeout(*limit);
    }
    one.keepalives(all.get_keepalives()).keepalives_idle(all.get_keepalives_idle());
    if let Some(interval) = all.get_keepalives_interval() {
        one.keepalives_interval(interval);
    }
    if let Some(retries) = all.get_keepalives_retries() {
        one.keepalives_retries(retries);
    }
    one.ssl_mode(all.get_ssl_mode())
        .ssl_negotiation(all.get_ssl_negotiation())
        .target_session_attrs(all.get_target_session_attrs())
        .channel_binding(all.get_channel_binding())
        .load_balance_hosts(all.get_load_balance_hosts());
    one
}

/// A variable of the environment. An empty one counts as unset.
pub(super) fn variable(name: &str) -> Option<String> {
    let value = std::env::var_os(name).filter(|value| !value.is_empty())?;
    Some(value.to_string_lossy().into_owned())
}

/// Reads `postgres://user:password@host:port/database?schema=NAME&…`.
pub(super) fn parse(url: &str, variable: fn(&str) -> Option<String>) -> Result<Place, KvError> {
    let refused = |what: &str| KvError::Unavailable(format!("the PostgreSQL URL {what}"));
    // Released stores connect without `sslmode` to servers that have no TLS.
    let url =
        PostgresUrl::parse_with_environment(url, TlsDefault::Plain, UrlScope::Full, &variable)
            .map_err(|error| refused(&error.to_string()))?;
    let is_exposed_by_default = url.is_exposed_by_default();
    let schema = url.schema.unwrap_or_else(|| DEFAULT_SCHEMA.to_owned());
    let letters = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    let is_name = schema.starts_with(|c: char| c.is_ascii_lowercase() || c == '_')
        && schema.chars().all(letters)
        && !schema.starts_with("pg_")
        && schema.len() <= SCHEMA_MAX_BYTES;
    if !is_name {
        return Err(refused(
            "names a schema that is not one: up to 48 lower-case letters, digits and _, beginning with a letter",
        ));
    }
    let mut config = url.config;
    config.target_session_attrs(TargetSessionAttrs::ReadWrite);
    Ok(Place { config, schema, tls: url.tls, is_exposed_by_default })
}

#[cfg(test)]
mod tests {
    use tokio_postgres::config::SslMode;

    use super::*;

    fn parse(url: &str) -> Result<Place, KvError> {
        super::parse(url, |_| None)
    }

    fn refused(url: &str) -> String {
        match parse(url) {
            Ok(place) => panic!("{url} was taken: {:?}", place.config),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn the_schema_is_taken_out_of_the_url() {
        let place = parse("postgres://u:p%40ss@h:5433/db?schema=other_1&connect_timeout=3");
        let place = place.expect("parses");
        assert_eq!(place.schema, "other_1");
        assert_eq!(place.config.get_password(), Some(&b"p@ss"[..]));
        assert_eq!(place.config.get_ports(), [5433]);
        assert_eq!(
            parse("postgresql://u@h/db?sslmode=prefer").expect("parses").schema,
            "undercroft"
        );
    }

    #[test]
    fn each_host_is_reached_in_the_same_way() {
        let url = "postgres://u:p@a:1,b,%2Frun/db?application_name=x&connect_timeout=3&options=-c%20a%3Db&schema=s";
        let hosts = parse(url).expect("parses").each_host();
        let single = |host: &str| {
            let url = url.replace("a:1,b,%2Frun", host);
            parse(&url).expect("parses").config
        };
        assert_eq!(hosts, [single("a:1"), single("b"), single("%2Frun")]);
        let only = parse("postgres://u:p@a/db").expect("parses");
        assert_eq!(only.each_host(), [only.config]);
    }

    #[test]
    fn what_is_wrong_is_said_without_the_password() {
        for url in [
            "mysql://u:sesame@h/db",
            "postgres://u:sesame@h:port/db",
            "postgres://u:sesame@h/db?sslmode=sesame",
            "postgres://u:sesame@h/db?sslmode=prefer&sslrootcert=ca.pem",
            "postgres://u:sesame@h/db?sslmode=require&sslcert=own.pem",
            "postgres://u:sesame@h/db?schema=Mixed",
            "postgres://u:sesame@h/db?schema=a;drop",
            "postgres://u:sesame@h/db?schema=pg_catalog",
            "postgres://u:sesame@h/db?sesame=1",
        ] {
            let why = refused(url);
            assert!(!why.contains("sesame") && !why.contains("ame@"), "{why}");
            assert!(!why.contains('\n'), "{why}");
        }
    }

    #[test]
    fn a_mode_that_asks_for_tls_never_falls_back() {
        for (query, mode, tls) in [
            ("", SslMode::Disable, TlsChoice::Off),
            ("sslmode=prefer", SslMode::Disable, TlsChoice::Off),
            ("sslmode=require", SslMode::Require, TlsChoice::Verified(None)),
            ("sslmode=verify-full&sslrootcert=system", SslMode::Require, TlsChoice::Verified(None)),
            (
                "sslrootcert=/a%20b.pem&sslmode=verify-ca",
                SslMode::Require,
                TlsChoice::Verified(Some("/a b.pem".into())),
            ),
        ] {
            let place = parse(&format!("postgres://u@a,b/db?{query}")).expect("parses");
            assert_eq!((place.each_host()[1].get_ssl_mode(), place.tls), (mode, tls), "{query}");
        }
    }

    #[test]
    fn the_password_is_not_in_what_is_logged() {
        let place = parse("postgres://u:sesame@h/db").expect("parses");
        assert!(!format!("{:?}", place.config).contains("sesame"));
    }
}
