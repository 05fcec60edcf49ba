//! Turns a file, as editors save it and as people paste it from a page, into plain TOML. Each line keeps its number.

use toml::de::DeTable;

/// A file is neither UTF-8 nor UTF-16.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: the text is not UTF-8; save the file as UTF-8")]
pub struct EncodingError {
    /// The first line with such bytes, from 1.
    pub line: usize,
}

const DOUBLE_QUOTES: [char; 7] = ['"', '“', '”', '„', '«', '»', '″'];
const SINGLE_QUOTES: [char; 5] = ['\'', '‘', '’', '‚', '′'];

/// Decodes UTF-8 or UTF-16. Valid TOML stays as it is. Other text loses its code fences and, outside of strings and comments, its
/// typographic quotes, dashes and spaces.
///
/// # Errors
/// [`EncodingError`].
pub fn toml_text(bytes: &[u8]) -> Result<String, EncodingError> {
    let text = plain_text(bytes)?;
    if DeTable::parse(&text).is_ok() {
        return Ok(text);
    }
    Ok(text.lines().map(|line| plain_line(line) + "\n").collect())
}

/// The text of a file in UTF-8 or UTF-16, without a byte order mark and with plain line ends.
///
/// # Errors
/// The file has another encoding.
pub fn plain_text(bytes: &[u8]) -> Result<String, EncodingError> {
    Ok(decode(bytes)?.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n"))
}

/// Whether a person cannot see `character`, or takes it for a space.
pub(crate) fn is_invisible(character: char) -> bool {
    is_zero_width(character) || (character.is_whitespace() && !character.is_ascii())
}

fn is_zero_width(character: char) -> bool {
    matches!(character, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')
}

fn decode(bytes: &[u8]) -> Result<String, EncodingError> {
    let unit: fn([u8; 2]) -> u16 = match bytes {
        [0xff, 0xfe, ..] | [1..=0xff, 0, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] | [0, 1..=0xff, ..] => u16::from_be_bytes,
        _ => {
            return std::str::from_utf8(bytes)
                .map(str::to_owned)
                .map_err(|error| EncodingError { line: line_at(bytes, error.valid_up_to()) });
        }
    };
    let (pairs, rest) = bytes.as_chunks::<2>();
    let mut text = String::new();
    let error = |text: &str| EncodingError { line: line_at(text.as_bytes(), text.len()) };
    for character in char::decode_utf16(pairs.iter().copied().map(unit)) {
        text.push(character.map_err(|_| error(&text))?);
    }
    if rest.is_empty() { Ok(text) } else { Err(error(&text)) }
}

/// The line of the byte at `offset`, from 1.
pub(crate) fn line_at(bytes: &[u8], offset: usize) -> usize {
    1 + bytes.iter().take(offset).filter(|byte| **byte == b'\n').count()
}

fn plain_line(line: &str) -> String {
    let start = line.trim_start_matches(|c: char| c.is_whitespace() || is_invisible(c));
    let mut plain = String::new();
    if start.starts_with("```") || start.starts_with("~~~") {
        return plain;
    }
    let mut rest = line.chars();
    while let Some(character) = rest.next() {
        let quotes: &[char] = match character {
            '#' => break,
            c if DOUBLE_QUOTES.contains(&c) => &DOUBLE_QUOTES,
            c if SINGLE_QUOTES.contains(&c) => &SINGLE_QUOTES,
            c => {
                plain.extend(plain_character(c));
                continue;
            }
        };
        let Some((content, after)) = split_string(character, quotes, rest.as_str()) else {
            // The parser reports the open string.
            return format!("{plain}\"");
        };
        let quote = if quotes.contains(&'"') { '"' } else { '\'' };
        plain.extend([quote].into_iter().chain(content.chars()).chain([quote]));
        rest = after.chars();
    }
    plain
}

fn plain_character(character: char) -> Option<char> {
    match character {
        c if is_zero_width(c) => None,
        c if c.is_whitespace() => Some(' '),
        '\u{2010}'..='\u{2015}' | '\u{2212}' => Some('-'),
        c => Some(c),
    }
}

/// Splits `text`, which follows the quote `opening`, at the end of the string. A string between plain quotes may contain typographic ones.
fn split_string<'a>(opening: char, quotes: &[char], text: &'a str) -> Option<(&'a str, &'a str)> {
    let split_at = |closing: &[char]| {
        let mut is_escaped = false;
        let (at, quote) = text.char_indices().find(|(_, c)| {
            let is_end = !is_escaped && closing.contains(c);
            is_escaped = !is_escaped && *c == '\\' && quotes.contains(&'"');
            is_end
        })?;
        Some((text.get(..at)?, text.get(at + quote.len_utf8()..)?))
    };
    opening.is_ascii().then(|| split_at(&[opening])).flatten().or_else(|| split_at(quotes))
}
