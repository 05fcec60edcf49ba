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
