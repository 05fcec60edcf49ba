//! The names of scheduled backups, which are a schedule's only stored state.
//!
//! A name is `undercroft-CLUSTER-NUMBER-DATE-ID.backup`, followed by `.enc` if the backup is encrypted.

use std::fmt;

use anyhow::Context as _;
use types::UnixMillis;

const PREFIX: &str = "undercroft-";

/// The form of a backup's bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum BackupForm {
    Plain,
    Encrypted,
}

/// The names of one cluster sort from the oldest to the newest.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BackupName {
    pub(super) cluster: String,
    /// Orders the backups whatever the clock said.
    pub(super) number: u32,
    /// In whole seconds.
    pub(super) made_at: UnixMillis,
    /// The id of the backup's hold, or the fingerprint of its records if it has no hold.
    pub(super) id: u64,
    pub(super) form: BackupForm,
    text: String,
}

impl BackupForm {
    /// The form that a file's name promises; `None` for the name of another kind of file.
    pub(super) fn of_name(name: &str) -> Option<Self> {
        [Self::Plain, Self::Encrypted].into_iter().find(|form| name.ends_with(form.suffix()))
    }

    const fn suffix(self) -> &'static str {
        match self {
            Self::Plain => ".backup",
            Self::Encrypted => ".backup.enc",
        }
    }
}

impl BackupName {
    pub(super) fn new(
        cluster: &str,
        number: u32,
        now: UnixMillis,
        id: u64,
        form: BackupForm,
    ) -> anyhow::Result<Self> {
        let date = now.to_iso8601_basic().context("the clock is past the year 9999")?;
        let text = format!("{PREFIX}{cluster}-{number:06}-{date}-{id:016x}{}", form.suffix());
        let made_at = now.floor_to_second();
        Ok(Self { cluster: cluster.to_owned(), number, made_at, id, form, text })
    }

    /// `None` for a name that no schedule has made.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let form = BackupForm::of_name(text)?;
        let stem = text.strip_prefix(PREFIX)?.strip_suffix(form.suffix())?;
        let fields = Vec::from_iter(stem.split('-'));
        let [cluster, number, date, id] = fields[..] else { return None };
        if id.len() != 16 || !cluster.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return None;
        }
        Some(Self {
            cluster: cluster.to_owned(),
            number: number.parse().ok()?,
            made_at: UnixMillis::parse_iso8601_basic(date)?,
            id: u64::from_str_radix(id, 16).ok()?,
            form,
            text: text.to_owned(),
        })
    }

    /// `None` unless a schedule of `cluster` has made the name, for a backup of this form.
    pub(super) fn parse_own(text: &str, cluster: &str, form: BackupForm) -> Option<Self> {
        Self::parse(text).filter(|name| name.cluster == cluster && name.form == form)
    }

    pub(super) fn as_str(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for BackupName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.text)
    }
}
