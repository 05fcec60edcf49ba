//! Tables of URLs and their meanings. No test connects.

use super::*;

#[test]
fn each_default_gives_each_mode_its_released_meaning() {
    const PLAIN: Result<SslMode, UrlError> = Ok(SslMode::Disable);
    const TLS: Result<SslMode, UrlError> = Ok(SslMode::Require);
    const REFUSED: Result<SslMode, UrlError> = Err(UrlError::Mode);
    for (query, if_plain, if_verified) in [
        ("", PLAIN, TLS),
        ("?sslmode=disable", PLAIN, PLAIN),
        ("?sslmode=allow", PLAIN, REFUSED),
        ("?sslmode=prefer", PLAIN, REFUSED),
        ("?sslmode=require", TLS, TLS),
        ("?sslmode=verify-ca", TLS, TLS),
        ("?sslmode=verify-full", TLS, TLS),
        ("?sslmode=other", REFUSED, REFUSED),
        ("?sslmode=disable&sslmode=require", TLS, TLS),
    ] {
        let url = format!("postgres://u@db.example/d{query}");
        for scope in [UrlScope::Full, UrlScope::LoginOnly] {
            let mode = |default| {
                PostgresUrl::parse(&url, default, scope).map(|url| url.config.get_ssl_mode())
            };
            assert_eq!(mode(TlsDefault::Plain), if_plain, "{url}");
            assert_eq!(mode(TlsDefault::Verified), if_verified, "{url}");
        }
    }
}

#[test]
fn the_scope_limits_the_parameters() {
    use UrlError::{AuthorityUnused, ClientCertificate, Malformed, OutOfScope};
    for (rest, if_full, if_login_only) in [
        ("u@db/d?options=x&application_name=y", None, None),
        ("u@db/d?schema=s", None, Some(OutOfScope)),
        ("u@db/d?hostaddr=127.0.0.1", None, Some(OutOfScope)),
        ("u@db/d?sslrootcert=ca.pem", Some(AuthorityUnused), Some(OutOfScope)),
        ("u@db/d?sslkey=own.pem", Some(ClientCertificate), Some(OutOfScope)),
        ("u@db/d?other=1", Some(Malformed), Some(OutOfScope)),
        ("u:open?sesame@db/d?sslmode=disable", None, Some(Malformed)),
        ("u@db/d?sslmode=require&options=a?b", Some(Malformed), None),
        ("db/d", None, Some(Malformed)),
    ] {
        let url = format!("postgres://{rest}");
        let fault = |scope| PostgresUrl::parse(&url, TlsDefault::Plain, scope).err();
        assert_eq!(fault(UrlScope::Full), if_full, "{url}");
        assert_eq!(fault(UrlScope::LoginOnly), if_login_only, "{url}");
    }
}

#[test]
fn only_unchosen_plain_text_to_another_machine_is_exposed() {
    for (rest, is_exposed) in [
        ("db.example/d", true),
        ("db.example/d?sslmode=prefer", true),
        ("localhost,db.example/d", true),
        ("localhost/d?hostaddr=192.0.2.1", true),
        ("db.example/d?hostaddr=127.0.0.1", false),
        ("db.example/d?sslmode=disable", false),
        ("db.example/d?sslmode=require", false),
        ("localhost,127.0.0.2,[::1],%2Frun/d", false),
    ] {
        let text = format!("postgres://u@{rest}");
        let url = PostgresUrl::parse(&text, TlsDefault::Plain, UrlScope::Full).expect("parses");
        assert_eq!(url.is_exposed_by_default(), is_exposed, "{text}");
    }
}

/// `environment` has the form `NAME=VALUE NAME=VALUE`.
fn parse_in(environment: &str, rest: &str) -> Result<PostgresUrl, UrlError> {
    let variable = |name: &str| {
        let mut pairs = environment.split(' ').filter_map(|pair| pair.split_once('='));
        pairs.find(|(known, _)| *known == name).map(|(_, value)| value.to_owned())
    };
    let url = format!("postgres://{rest}");
    PostgresUrl::parse_with_environment(&url, TlsDefault::Plain, UrlScope::Full, &variable)
}

#[test]
fn variables_fill_only_what_the_url_leaves_open() {
    use TlsChoice::{Off, Verified};
    for (environment, rest, tls) in [
        ("PGSSLMODE=require", "db/d", Ok(Verified(None))),
        ("PGREQUIRESSL=1", "db/d", Ok(Verified(None))),
        ("PGSSLMODE=require PGSSLROOTCERT=a", "db/d", Ok(Verified(Some("a".into())))),
        ("PGSSLMODE=require PGSSLROOTCERT=a", "db/d?sslrootcert=b", Ok(Verified(Some("b".into())))),
        ("PGSSLMODE=disable", "db/d?sslmode=require", Ok(Verified(None))),
        ("PGSSLMODE=require", "db/d?sslmode=disable", Ok(Off)),
        ("PGSSLMODE=require", "%2Frun/d", Ok(Off)),
        ("PGSSLROOTCERT=a", "db/d", Ok(Off)),
        ("PGSSLMODE=yes", "db/d", Err(UrlError::Variable("PGSSLMODE"))),
    ] {
        assert_eq!(parse_in(environment, rest).map(|url| url.tls), tls, "{environment} {rest}");
    }
    for (rest, password, binding) in [
        ("u@db/d", "a", ChannelBinding::Require),
        ("u:b@db/d?channel_binding=prefer", "b", ChannelBinding::Prefer),
    ] {
        let url = parse_in("PGPASSWORD=a PGCHANNELBINDING=require", rest).expect("parses");
        assert_eq!(url.config.get_password(), Some(password.as_bytes()));
        assert_eq!(url.config.get_channel_binding(), binding);
    }
}

#[test]
fn only_verify_ca_under_a_named_authority_may_skip_the_host() {
    for (query, tls) in [
        ("sslmode=verify-ca&sslrootcert=a", Ok(TlsChoice::AnyHost("a".into()))),
        ("sslmode=verify-full&sslrootcert=a", Err(UrlError::HostCheck)),
        ("sslmode=verify-ca&sslrootcert=system", Err(UrlError::HostCheck)),
        ("sslmode=verify-ca", Err(UrlError::HostCheck)),
    ] {
        let url = parse_in("", &format!("db/d?check_hostname=off&{query}"));
        assert_eq!(url.map(|url| url.tls), tls, "{query}");
    }
}

#[test]
fn a_parameter_of_libpq_acts_or_is_refused_by_name() {
    let config = |query: &str| parse_in("", &format!("db/d?{query}")).map(|url| url.config);
    assert_eq!(config("gssencmode=disable&sslcompression=0&client_encoding=UTF8"), config(""));
    assert_eq!(config("gssencmode=require"), Err(UrlError::Unsupported("gssencmode")));
    assert_eq!(config("sslcrl=a"), Err(UrlError::Unsupported("sslcrl")));
    assert_eq!(config("keepalives_count=4").expect("parses").get_keepalives_retries(), Some(4));
    for query in ["tcp_user_timeout=30000", "tcp_user_timeout=30"] {
        let limit = config(query).expect("parses").get_tcp_user_timeout().copied();
        assert_eq!(limit, Some(std::time::Duration::from_secs(30)), "{query}");
    }
}
