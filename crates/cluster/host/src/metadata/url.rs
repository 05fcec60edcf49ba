//! The URL of a metadata store of somebody else's. Its password is shown to nobody: not in messages, logs, markers or
//! debug output.

use std::fmt;

use anyhow::bail;
use tenancy::Secret;
use types::limits;

/// Which engine a URL is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Foreign {
    /// `postgres://` or `postgresql://`.
    Postgres,
    /// `etcd://`.
    Etcd,
    /// `mongodb://` or `mongodb+srv://`.
    Mongo,
}

impl Foreign {
    /// The number of guards and writes that this engine accepts in one batch, whatever the server's settings.
    pub fn batch_max_ops(self) -> usize {
        match self {
            Self::Postgres | Self::Mongo => limits::KV_BATCH_MAX_OPS,
            Self::Etcd => limits::SMALL_BATCH_MAX_OPS,
        }
    }
}

/// See the module.
#[derive(Clone)]
pub struct MetadataUrl {
    engine: Foreign,
    whole: Secret,
    shown: String,
}

impl MetadataUrl {
    /// Reads it.
    ///
    /// # Errors
    /// When it is for no engine that is known. The message does not repeat the URL.
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        let (scheme, rest) = text.split_once("://").unwrap_or((text, ""));
        let engine = match scheme {
            "postgres" | "postgresql" => Foreign::Postgres,
            "etcd" => Foreign::Etcd,
            "mongodb" | "mongodb+srv" => Foreign::Mongo,
            _ => bail!("--metadata begins with none of postgres://, mongodb:// and etcd://"),
        };
        if rest.is_empty() || rest.contains(|c: char| c.is_whitespace() || c.is_control()) {
            bail!("--metadata names no host, or has a blank in it");
        }
        Ok(Self { engine, whole: Secret::new(text), shown: without_secrets(scheme, rest) })
    }

    /// Which engine it is for.
    pub fn engine(&self) -> Foreign {
        self.engine
    }

    /// All of it, for the engine alone.
    pub fn whole(&self) -> &str {
        self.whole.expose()
    }

    /// What people and files may see: no password, and of the options only those that say which records it is.
    pub fn shown(&self) -> &str {
        &self.shown
    }
}

/// As [`MetadataUrl::shown`].
impl fmt::Debug for MetadataUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.shown)
    }
}

/// User without password, hosts, path, and of the options the schema alone: the others say how to get there, or are
/// secret.
fn without_secrets(scheme: &str, rest: &str) -> String {
    let scheme = if scheme == "postgresql" { "postgres" } else { scheme };
    // A `?` begins the options, unless an @ follows before any option could: then it is part of the password.
    let is_start = |at: &usize| !rest[*at..].split('=').next().unwrap_or_default().contains('@');
    let start = rest.match_indices('?').map(|(at, _)| at).find(is_start);
    let (rest, options) = start.map_or((rest, ""), |at| (&rest[..at], &rest[at + 1..]));
    let schema = options.split('&').find(|option| option.starts_with("schema="));
    let schema = schema.map(|schema| format!("?{schema}")).unwrap_or_default();
    // The last @ ends the password: it may hold an @ or a slash itself, though it should not.
    let (user, place) = match rest.rsplit_once('@') {
        Some((user, place)) => (user.split([':', '/']).next().unwrap_or_default(), place),
        None => ("", rest),
    };
    let at = if user.is_empty() { "" } else { "@" };
    format!("{scheme}://{user}{at}{}{schema}", place.trim_end_matches('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_never_shown() {
        for (text, shown) in [
            ("postgres://me:hunter2@db/undercroft", "postgres://me@db/undercroft"),
            ("postgresql://me:hunter2@db:5432/undercroft/", "postgres://me@db:5432/undercroft"),
            ("postgres://me:a@b/hunter2@db/uc", "postgres://me@db/uc"),
            ("postgres://db/uc?user=me&password=hunter2", "postgres://db/uc"),
            ("postgres://db/uc?password=hunter2&schema=a", "postgres://db/uc?schema=a"),
            ("postgres://:hunter2@db", "postgres://db"),
            ("etcd://root:hunter2@a:2379,b:2379/prefix", "etcd://root@a:2379,b:2379/prefix"),
            (
                "mongodb://uc:hun?ter2@a:1,b:1/db?tls=true&tlsCertificateKeyFilePassword=hunter2",
                "mongodb://uc@a:1,b:1/db",
            ),
            ("mongodb+srv://uc:hunter2@a.b.test/db", "mongodb+srv://uc@a.b.test/db"),
            ("etcd://a:2379", "etcd://a:2379"),
        ] {
            let url = MetadataUrl::parse(text).expect("parses");
            assert_eq!((url.shown(), url.whole()), (shown, text));
            assert!(!format!("{url:?}").contains("hunter2"));
        }
        for text in ["", "postgres", "postgres://", "mysql://me:hunter2@db", "etcd://a b", "/tmp/x"]
        {
            let refused = MetadataUrl::parse(text).expect_err(text).to_string();
            assert!(!refused.contains("hunter2") && !refused.is_empty());
        }
    }
}
