//! The parts of sentences that reports for operators share.

use std::fmt::Display;

/// A number with the words that agree with it: `1 blob has`, `3 blobs have`.
pub fn counted(count: impl Display, one: &str, several: &str) -> String {
    match count.to_string().as_str() {
        "1" => format!("1 {one}"),
        count => format!("{count} {several}"),
    }
}

/// `tolerates the failure of 2 drives`. `is_reduced` says that drives have failed already.
pub fn drive_tolerance(drives: usize, is_reduced: bool) -> String {
    match (drives, is_reduced) {
        (0, false) => "tolerates no drive failure".to_owned(),
        (0, true) => "tolerates no further drive failure".to_owned(),
        (_, false) => format!("tolerates the failure of {}", counted(drives, "drive", "drives")),
        (_, true) => {
            format!("tolerates the failure of {}", counted(drives, "more drive", "more drives"))
        }
    }
}

/// `text` as one word of a shell command, quoted only if it needs that.
pub fn shell_word(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"+-./:=_".contains(&byte);
    if !text.is_empty() && text.bytes().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}
