//! The handles and addresses that the console works with.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;

use control::Control;
use front::Pipeline;
use http::Uri;
use runtime::BlockingPool;
use runtime::disk::Disk;
use tenancy::Credentials;

/// The settings of a [`crate::ConsoleFace`].
pub struct ConsoleConfig {
    /// The pipeline of S3, IAM and usage.
    pub s3: Arc<Pipeline>,
    /// The pipeline of tables; `None` if this server has no tables.
    pub tables: Option<Arc<Pipeline>>,
    /// Runs operators' operations, and has the identity engine.
    pub control: Arc<Control>,
    /// The access keys.
    pub credentials: Credentials,
    /// The address of the console behind a proxy.
    pub public_url: Option<PublicUrl>,
    /// The address of S3 in shared links and in the settings of clients.
    pub s3_endpoint: PublicEndpoint,
    /// The address of the tables' own listener in the settings of clients.
    pub tables_endpoint: Option<PublicEndpoint>,
    /// Whether the root of the root tenant is an operator without a record, as under `dev`.
    pub root_is_operator: bool,
    /// The audit log of this machine; `None` if it is off.
    pub audit_log: Option<AuditSettings>,
}

/// The settings of the audit log that operators see.
pub struct AuditSettings {
    /// The receiver of the lines.
    pub place: AuditPlace,
    /// Unset if it leaves out allowed reads and allowed writes of data.
    pub has_all_events: bool,
}

/// The receiver of the audit log.
pub enum AuditPlace {
    /// A file of this machine.
    File(AuditFile),
    /// A stream of the process, by its name.
    Stream(String),
    /// A webhook, without the path of its URL, which may hold a secret.
    Webhook(String),
}

/// An audit log whose last entries the console can read.
pub struct AuditFile {
    /// The file that the server appends to.
    pub path: PathBuf,
    /// Opens it.
    pub disk: Arc<dyn Disk>,
    /// Runs the reads, so that a hanging disk holds only its threads.
    pub pool: BlockingPool,
}

/// The address at which clients reach a listener.
#[derive(Clone, Debug)]
pub enum PublicEndpoint {
    /// The operator has named it.
    Named(PublicUrl),
    /// A port of the host that the browser asked for.
    SameHost {
        /// Whether the listener speaks TLS.
        is_tls: bool,
        /// The bound port.
        port: u16,
    },
}

/// An `http` or `https` URL without user or query. Its text has no final slash and no default port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicUrl {
    origin: String,
    path: String,
}

/// The text is no [`PublicUrl`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("write a URL such as https://storage.example, without a user or a query")]
pub struct InvalidUrl;

impl PublicUrl {
    /// Scheme, host and port, as a browser writes them in `Origin`.
    pub fn origin(&self) -> &str {
        &self.origin
    }

    /// The path: empty, or beginning with a slash.
    pub fn path(&self) -> &str {
        &self.path
    }
}

impl FromStr for PublicUrl {
    type Err = InvalidUrl;

    fn from_str(text: &str) -> Result<Self, InvalidUrl> {
        let uri: Uri = text.trim().parse().map_err(|_| InvalidUrl)?;
        let (scheme, default_port) = match uri.scheme_str() {
            Some("http") => ("http", ":80"),
            Some("https") => ("https", ":443"),
            _ => return Err(InvalidUrl),
        };
        let host = uri.authority().ok_or(InvalidUrl)?.as_str().to_ascii_lowercase();
        if host.contains('@') || uri.query().is_some() || text.contains(['#', ';']) {
            return Err(InvalidUrl);
        }
        let host = host.strip_suffix(default_port).unwrap_or(&host);
        let path = uri.path().trim_end_matches('/').to_owned();
        Ok(Self { origin: format!("{scheme}://{host}"), path })
    }
}

impl fmt::Display for PublicUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.origin, self.path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_is_normalised_as_a_browser_does() {
        let url: PublicUrl = " https://Store.Example:443/ui/ ".parse().expect("valid");
        assert_eq!((url.origin(), url.path()), ("https://store.example", "/ui"));
        for wrong in ["store.example", "ftp://a", "http://u:p@a", "http://a/?b", "http://a/#b"] {
            assert_eq!(wrong.parse::<PublicUrl>(), Err(InvalidUrl), "{wrong}");
        }
    }
}
