//! AWS's rules for names, paths, tags and the size of documents. Each check is pure and runs before any look-up.

use std::collections::HashSet;
use std::ops::RangeInclusive;

use crate::quotas::{self, Quota};
use crate::{IamError, IamResult};

/// Quotas ignore white space, so this factor bounds the bytes that a record stores.
const BYTES_PER_COUNTED_CHAR: usize = 8;

/// Checks the length in characters, and each character. `rule` describes the characters.
pub(crate) fn text(
    what: &str,
    value: &str,
    length: RangeInclusive<usize>,
    rule: &str,
    is_allowed: fn(char) -> bool,
) -> IamResult<()> {
    if length.contains(&value.chars().count()) && value.chars().all(is_allowed) {
        return Ok(());
    }
    let (min, max) = length.into_inner();
    Err(IamError::Validation(format!(
        "The specified value for {what} is invalid. It must have {min} to {max} characters: {rule}."
    )))
}

pub(crate) fn name(what: &str, value: &str, max: usize) -> IamResult<()> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "+=,.@_-".contains(c);
    text(what, value, 1..=max, "letters, digits and +=,.@_-", is_allowed)
}

pub(crate) fn printable(what: &str, value: &str, length: RangeInclusive<usize>) -> IamResult<()> {
    text(what, value, length, "printable ASCII without spaces", |c| c.is_ascii_graphic())
}

pub(crate) fn path(value: &str) -> IamResult<()> {
    path_prefix(value)?;
    if value.ends_with('/') { Ok(()) } else { Err(bad_path("end")) }
}

pub(crate) fn path_prefix(value: &str) -> IamResult<()> {
    printable("path", value, 1..=512)?;
    if value.starts_with('/') { Ok(()) } else { Err(bad_path("begin")) }
}

fn bad_path(verb: &str) -> IamError {
    IamError::Validation(format!("The specified value for path is invalid. It must {verb} with /."))
}

pub(crate) fn description(value: &str) -> IamResult<()> {
    let is_allowed = |c: char| !c.is_control() || "\t\n\r".contains(c);
    text("description", value, 0..=1000, "no control characters", is_allowed)
}

pub(crate) fn session_seconds(seconds: u32) -> IamResult<()> {
    if (3600..=43_200).contains(&seconds) {
        return Ok(());
    }
    let message = "The specified value for maxSessionDuration must be 3600 to 43200 seconds.";
    Err(IamError::Validation(message.into()))
}

pub(crate) fn tag_key(key: &str) -> IamResult<()> {
    tag_text("a tag's key", key, 1..=128)
}

fn tag_text(what: &str, value: &str, length: RangeInclusive<usize>) -> IamResult<()> {
    let is_allowed = |c: char| {
        c.is_alphanumeric() || (c.is_whitespace() && !c.is_control()) || "_.:/=+-@".contains(c)
    };
    text(what, value, length, "letters, digits, spaces and _.:/=+-@", is_allowed)
}

pub(crate) fn tags(tags: &[(String, String)]) -> IamResult<()> {
    quotas::TAGS.check(tags.len())?;
    let mut seen = HashSet::new();
    for (key, value) in tags {
        tag_key(key)?;
        tag_text("a tag's value", value, 0..=256)?;
        let key = key.to_lowercase();
        if key.starts_with("aws:") {
            return Err(IamError::InvalidInput(
                "Tag keys beginning with aws: are reserved.".into(),
            ));
        }
        if !seen.insert(key) {
            let message = "Duplicate tag keys found. Tag keys are case insensitive.";
            return Err(IamError::InvalidInput(message.into()));
        }
    }
    Ok(())
}

/// Checks the size of documents that share a quota.
pub(crate) fn size(quota: Quota, documents: &[&str]) -> IamResult<()> {
    let bytes: usize = documents.iter().map(|text| text.len()).sum();
    let chars = documents.iter().flat_map(|text| text.chars());
    quota.check(chars.filter(|c| !c.is_ascii_whitespace()).count())?;
    let max = quota.max * BYTES_PER_COUNTED_CHAR;
    Quota { name: "policy bytes including white space", max }.check(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_paths_follow_the_published_rules() {
        assert!(name("name", "a+=,.@_-9", 9).is_ok());
        for bad in ["", "a/b", "a b", "a*", "ä", "0123456789"] {
            assert!(name("name", bad, 9).is_err(), "{bad}");
        }
        assert!(path("/").is_ok() && path("/a/b/").is_ok() && path_prefix("/a").is_ok());
        for bad in ["", "a/", "/a", "/a b/"] {
            assert!(path(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn tag_keys_are_unique_without_regard_to_case() {
        let check = |keys: &[&str]| {
            tags(&Vec::from_iter(keys.iter().map(|key| ((*key).to_owned(), String::new()))))
        };
        assert!(check(&["cost center", "Größe"]).is_ok());
        for bad in [&["a", "A"][..], &["AWS:x"], &[""], &["a\n"]] {
            assert!(check(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn white_space_is_free_up_to_a_bound() {
        let quota = Quota { name: "test", max: 4 };
        assert!(size(quota, &["a b", "c\n\nd"]).is_ok());
        assert!(size(quota, &["abc", "de"]).is_err());
        assert!(size(quota, &[&" ".repeat(33)]).is_err());
    }
}
