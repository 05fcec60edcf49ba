//! Reads a policy or a keyring from a file or from standard input.

use std::io::{IsTerminal as _, Read};
use std::path::Path;

use anyhow::{Context as _, bail};

/// Far more than any policy may have, so that the server's message names the real limit.
const FILE_MAX_BYTES: u64 = 1 << 20;

/// The text of a policy.
pub(super) fn read(file: &Path) -> anyhow::Result<String> {
    read_as("policy", file)
}

/// The text of `file`, or of standard input for `-`: in UTF-8, without a byte order mark, with plain line ends.
pub(super) fn read_as(what: &str, file: &Path) -> anyhow::Result<String> {
    if file != Path::new("-") {
        #[allow(
            clippy::disallowed_methods,
            clippy::disallowed_types,
            reason = "an operator's file"
        )]
        let opened = std::fs::File::open(file).map_err(anyhow::Error::from);
        let text = opened.and_then(text_of);
        return text.with_context(|| format!("cannot read a {what} from {}", file.display()));
    }
    if std::io::stdin().is_terminal() {
        eprintln!("Type or paste the {what}, and end it with Ctrl-D.");
    }
    text_of(std::io::stdin()).with_context(|| format!("cannot read a {what} from standard input"))
}

fn text_of(source: impl Read) -> anyhow::Result<String> {
    let mut bytes = Vec::new();
    source.take(FILE_MAX_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_MAX_BYTES {
        bail!("it has more than 1 MiB, and should have a few KiB");
    }
    let text = without_fence(settings::plain_text(&bytes)?);
    if text.trim().is_empty() {
        bail!("it is empty");
    }
    Ok(text)
}

/// Blanks the lines of a Markdown code fence around the whole text. The other lines keep their numbers.
fn without_fence(text: String) -> String {
    let inside = |fence: &str| {
        let (before, rest) = text.split_once(fence)?;
        let (language, body) = rest.trim_end().strip_suffix(fence)?.split_once('\n')?;
        let is_fence =
            before.trim().is_empty() && language.trim().chars().all(char::is_alphanumeric);
        is_fence.then(|| format!("{before}\n{body}"))
    };
    inside("```").or_else(|| inside("~~~")).unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_other_editors_give_the_same_text() {
        let windows = "\u{feff}{\r\n\"é\"}";
        let utf_16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in ["{\n\"é\"}".as_bytes(), windows.as_bytes(), &utf_16] {
            assert_eq!(text_of(bytes).expect("text"), "{\n\"é\"}");
        }
    }

    #[test]
    fn only_a_fence_around_the_whole_text_is_dropped() {
        for (text, plain) in [
            ("```json\r\n{}\r\n```\r\n", "\n{}\n"),
            ("\n~~~\n{}\n~~~", "\n\n{}\n"),
            ("{}\n```\n{}\n```", "{}\n```\n{}\n```"),
            ("```{}\n{}\n```", "```{}\n{}\n```"),
        ] {
            assert_eq!(text_of(text.as_bytes()).expect("text"), plain);
        }
    }

    #[test]
    fn empty_binary_and_endless_input_is_refused() {
        assert!(text_of(&b" \r\n"[..]).is_err());
        assert!(text_of(&b"{\xff}"[..]).is_err());
        assert!(text_of(std::io::repeat(b'x')).is_err());
    }
}
