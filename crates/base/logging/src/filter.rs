//! The value of `--log-level`: a default level and levels for single modules.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use tracing_subscriber::filter::LevelFilter;

const MAX_BYTES: usize = 4096;

const LEVELS: [(&str, LevelFilter); 6] = [
    ("off", LevelFilter::OFF),
    ("error", LevelFilter::ERROR),
    ("warn", LevelFilter::WARN),
    ("info", LevelFilter::INFO),
    ("debug", LevelFilter::DEBUG),
    ("trace", LevelFilter::TRACE),
];

/// A filter such as `info,kv_raft=debug`. A module stands for all targets that begin with its name, and the longest match decides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogFilter {
    pub(crate) default: LevelFilter,
    pub(crate) modules: BTreeMap<String, LevelFilter>,
}

/// Text is no log filter.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidFilter {
    /// The text is empty or too long.
    #[error("expected a filter such as info or info,kv_raft=debug, of at most {MAX_BYTES} bytes")]
    Length,
    /// This word stands in the place of a level.
    #[error(
        "{0:?} is no level: use off, error, warn, info, debug or trace, and MODULE=LEVEL for a module, as in info,kv_raft=debug"
    )]
    Level(String),
    /// This word stands in the place of a module.
    #[error(
        "{0:?} is no module: use a name such as kv_raft or objects::repair, and commas between entries"
    )]
    Module(String),
}

impl LogFilter {
    pub(crate) fn level_of(&self, target: &str) -> LevelFilter {
        // Of two prefixes of one text, the longer one sorts last.
        let longest = self.modules.iter().rfind(|(module, _)| target.starts_with(*module));
        longest.map_or(self.default, |(_, level)| *level)
    }
}

impl FromStr for LogFilter {
    type Err = InvalidFilter;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let entries = text.split([',', ';', '\n']).map(str::trim);
        let mut entries = entries.filter(|entry| !entry.is_empty()).peekable();
        if text.len() > MAX_BYTES || entries.peek().is_none() {
            return Err(InvalidFilter::Length);
        }
        let mut filter = Self { default: LevelFilter::INFO, modules: BTreeMap::new() };
        for entry in entries {
            match entry.split_once('=') {
                Some((name, value)) => {
                    filter.modules.insert(module(name.trim())?, level(value.trim())?);
                }
                None => filter.default = level(entry)?,
            }
        }
        Ok(filter)
    }
}

impl fmt::Display for LogFilter {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}", self.default)?;
        self.modules.iter().try_for_each(|(module, level)| write!(out, ",{module}={level}"))
    }
}

fn level(word: &str) -> Result<LevelFilter, InvalidFilter> {
    let known = LEVELS.iter().find(|(name, _)| word.eq_ignore_ascii_case(name));
    known.map(|(_, level)| *level).ok_or_else(|| InvalidFilter::Level(word.to_owned()))
}

/// Accepts the name of a crate's folder, too: `kv-raft`.
fn module(word: &str) -> Result<String, InvalidFilter> {
    let name = word.to_ascii_lowercase().replace('-', "_");
    let is_name = |part: &str| {
        !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    name.split("::").all(is_name).then_some(name).ok_or_else(|| InvalidFilter::Module(word.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<String, InvalidFilter> {
        text.parse::<LogFilter>().map(|filter| filter.to_string())
    }

    #[test]
    fn other_spellings_give_the_same_filter() {
        for text in ["info,kv_raft=debug", "kv-raft=DEBUG", " INFO ;\u{a0}KV_raft = debug,\r\n"] {
            assert_eq!(parsed(text).as_deref(), Ok("info,kv_raft=debug"), "{text}");
        }
        for (name, _) in LEVELS {
            assert_eq!(parsed(name).as_deref(), Ok(name));
        }
    }

    #[test]
    fn a_refusal_names_the_wrong_word() {
        assert_eq!(parsed("inof"), Err(InvalidFilter::Level("inof".into())));
        assert_eq!(parsed("info,kv_raft"), Err(InvalidFilter::Level("kv_raft".into())));
        assert_eq!(parsed("kv=3"), Err(InvalidFilter::Level("3".into())));
        assert_eq!(parsed("info kv=debug"), Err(InvalidFilter::Module("info kv".into())));
        assert_eq!(parsed("=debug"), Err(InvalidFilter::Module(String::new())));
        assert_eq!(parsed(" , "), Err(InvalidFilter::Length));
        assert_eq!(parsed(&"info,".repeat(1000)), Err(InvalidFilter::Length));
    }

    #[test]
    fn the_longest_module_decides() {
        let filter: LogFilter = "warn,objects::put=off,objects=trace".parse().expect("valid");
        let levels = ["net", "objects::get", "objects::put::x"].map(|t| filter.level_of(t));
        assert_eq!(levels, [LevelFilter::WARN, LevelFilter::TRACE, LevelFilter::OFF]);
    }
}
