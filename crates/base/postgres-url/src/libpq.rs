//! The parameters and variables of libpq that the driver lacks, or reads in another way.

use crate::UrlError;

/// Variables that would protect a connection of libpq, and have no effect here.
pub const IGNORED_VARIABLES: [&str; 7] = [
    "PGREQUIREAUTH",
    "PGREQUIREPEER",
    "PGSSLCERT",
    "PGSSLCRL",
    "PGSSLCRLDIR",
    "PGSSLMINPROTOCOLVERSION",
    "PGGSSENCMODE",
];

/// Parameters that are not implemented, each with the values that ask for what happens anyway.
const UNSUPPORTED: [(&str, &[&str]); 15] = [
    ("client_encoding", &["auto", "utf8", "utf-8"]),
    ("gssencmode", &["disable", "prefer"]),
    ("passfile", &[]),
    ("replication", &["0", "false", "no", "off"]),
    ("require_auth", &[]),
    ("requirepeer", &[]),
    ("requiressl", &["0"]),
    ("service", &[]),
    ("ssl_max_protocol_version", &["TLSv1.3"]),
    ("ssl_min_protocol_version", &["TLSv1", "TLSv1.1", "TLSv1.2"]),
    ("sslcertmode", &["allow", "disable"]),
    ("sslcrl", &[]),
    ("sslcrldir", &[]),
    ("sslpassword", &[]),
    ("sslsni", &["1"]),
];

/// Parameters whose values change nothing without Kerberos, or on a current server.
const HINTS: [&str; 5] =
    ["fallback_application_name", "gssdelegation", "gsslib", "krbsrvname", "sslcompression"];

/// The parameter in the driver's spelling; `None` if the driver need not see it.
pub(crate) fn for_driver(name: &str, value: &str) -> Result<Option<String>, UrlError> {
    if let Some((name, harmless)) = UNSUPPORTED.into_iter().find(|(known, _)| *known == name) {
        let is_harmless = harmless.iter().any(|it| it.eq_ignore_ascii_case(value));
        return if is_harmless { Ok(None) } else { Err(UrlError::Unsupported(name)) };
    }
    Ok(match (name, value.parse::<u64>()) {
        _ if HINTS.contains(&name) => None,
        // Zero stands for the system's default.
        ("keepalives_count", Ok(0)) => None,
        ("keepalives_count", _) => Some(format!("keepalives_retries={value}")),
        // libpq counts milliseconds. Smaller values keep the seconds of released versions: as milliseconds, they would
        // end a connection at its first lost packet.
        ("tcp_user_timeout", Ok(limit_s @ ..1000)) => Some(format!("{name}={}", limit_s * 1000)),
        ("target_session_attrs", _) if value == "primary" => Some(format!("{name}=read-write")),
        _ => Some(format!("{name}={value}")),
    })
}
