//! A server that has gone back: it lacks commits that this process has seen or was told of.

use std::sync::OnceLock;

use crate::KvError;

/// Whether the server was seen to have gone back. From then on nothing is served and nothing is written: what is read
/// would be stale, and what is collected could be needed.
#[derive(Debug, Default)]
pub struct GoneBack(OnceLock<String>);

impl GoneBack {
    /// Notes what shows it, as `PostgreSQL was at revision 7 and then at 5`, and gives the error of this call and of
    /// every later one. Only the first is kept and logged.
    pub fn note(&self, what: &str) -> KvError {
        let why = self.0.get_or_init(|| {
            tracing::error!(what, "the metadata server has gone back; nothing is served");
            format!(
                "{what}: a copy that lacks acknowledged commits has taken its place; bring the server that has them \
                 back and restart, or, when they are lost, restart every process of the cluster and check with `meta \
                 verify`"
            )
        });
        KvError::Corrupt(why.clone())
    }

    /// An error once it was noted.
    pub fn check(&self) -> Result<(), KvError> {
        self.0.get().map_or(Ok(()), |why| Err(KvError::Corrupt(why.clone())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_reason_stands() {
        let gone = GoneBack::default();
        assert!(gone.check().is_ok());
        let first = gone.note("it was at 7 and then at 5").to_string();
        assert!(first.contains("at 7 and then at 5") && !first.contains('\n'), "{first}");
        assert_eq!(gone.note("it was at 9 and then at 5").to_string(), first);
        assert_eq!(gone.check().expect_err("stays so").to_string(), first);
    }
}
