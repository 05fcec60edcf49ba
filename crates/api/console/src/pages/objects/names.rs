//! Object keys as text for people, forms, headers, shells and archives. A key may have any character.

use serde_json::{Value, json};
use types::percent;

use crate::problem::Problem;

/// The icons of files, with their extensions.
const ICONS: [(&str, &str); 7] = [
    ("image", "avif bmp gif heic ico jpeg jpg png psd svg tif tiff webp"),
    ("video", "avi m4v mkv mov mp4 mpeg mpg webm"),
    ("sound", "aac flac m4a mp3 ogg opus wav"),
    ("document", "doc docx epub log md odp odt pdf ppt pptx rtf txt"),
    ("table", "arrow avro csv db ods orc parquet sqlite tsv xls xlsx"),
    ("archive", "7z bz2 deb gz iso jar rar rpm tar tgz xz zip zst"),
    ("code", "c cpp css go html ipynb java js json jsonl py rs sh sql toml ts xml yaml yml"),
];

/// The icon for a file's name.
pub(super) fn icon(name: &str) -> &'static str {
    let extension = name.rsplit_once('.').unwrap_or_default().1;
    let has_it = |list: &str| list.split(' ').any(|own| own.eq_ignore_ascii_case(extension));
    ICONS.iter().find(|(_, list)| has_it(list)).map_or("file", |(icon, _)| icon)
}

/// A text for a comparison that ignores case. Each letter folds alone, so a part of a name folds as it does in the whole.
pub(super) fn folded(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    text.chars().flat_map(char::to_uppercase).flat_map(char::to_lowercase).collect()
}

/// Splits a key after its last slash.
pub(super) fn split(key: &str) -> (&str, &str) {
    key.split_at(key.rfind('/').map_or(0, |slash| slash + 1))
}

/// Splits a key or a folder into its parent folder and its own name. A folder's name keeps its slash.
pub(super) fn split_name(key: &str) -> (&str, &str) {
    key.split_at(split(key.strip_suffix('/').unwrap_or(key)).0.len())
}

/// The name and prefix of each folder from the bucket down to `folder`.
pub(super) fn trail(folder: &str) -> Vec<Value> {
    let prefixes = folder.match_indices('/').map(|(slash, _)| &folder[..=slash]);
    let step = |prefix| {
        let name = split_name(prefix).1.trim_end_matches('/');
        json!({ "name": shown(name), "prefix": prefix })
    };
    prefixes.map(step).collect()
}

/// Controls, and the marks that reorder text and so can disguise a file's extension.
fn is_invisible(character: char) -> bool {
    character.is_control() || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Replaces invisible characters with symbols.
pub(super) fn shown(name: &str) -> String {
    const CONTROL_PICTURES: u32 = 0x2400;
    if name.trim().is_empty() {
        return format!("“{}”", "␣".repeat(name.chars().count()));
    }
    let symbol = |character| match character {
        '\0'..' ' => char::from_u32(CONTROL_PICTURES + u32::from(character)),
        _ => Some(character).filter(|&character| !is_invisible(character)),
    };
    name.chars().map(|character| symbol(character).unwrap_or(char::REPLACEMENT_CHARACTER)).collect()
}

/// Reads a form's value that went through the filter `encoded`.
pub(super) fn decoded(value: &str) -> Result<String, Problem> {
    percent::decode(value).ok_or_else(|| Problem::invalid("A key is not percent-encoded UTF-8."))
}

/// One segment of a path, which no file system takes for a parent, a drive or several segments.
pub(super) fn file_name(segment: &str) -> String {
    let is_unsafe = |character| is_invisible(character) || r#"/\:*?"<>|"#.contains(character);
    let name = segment.replace(is_unsafe, "_");
    // Windows drops final dots and spaces.
    if name.trim_matches(['.', ' ']).is_empty() { format!("_{name}") } else { name }
}

/// The value of `Content-Disposition` (RFC 6266).
pub(super) fn disposition(kind: &str, name: &str) -> String {
    let name = file_name(name);
    let plain = name.replace(|c: char| !c.is_ascii_alphanumeric() && !" .-_+()".contains(c), "_");
    let exact = percent::encode(&name, percent::COMPONENT);
    format!("{kind}; filename=\"{plain}\"; filename*=UTF-8''{exact}")
}

/// One word of a shell command. `None` if the text would not survive copying.
pub(super) fn shell_word(text: &str) -> Option<String> {
    (!text.contains(is_invisible)).then(|| format!("'{}'", text.replace('\'', r"'\''")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_split_into_folder_and_name() {
        assert_eq!([split("a/b/"), split("a"), split("/a")], [("a/b/", ""), ("", "a"), ("/", "a")]);
        assert_eq!(["a/b/", "a//", "/"].map(split_name), [("a/", "b/"), ("a/", "/"), ("", "/")]);
        let expected = json!([{ "name": "“”", "prefix": "/" }, { "name": "..", "prefix": "/../" }]);
        assert_eq!(json!(trail("/../")), expected);
    }

    #[test]
    fn case_decides_neither_icons_nor_matches() {
        assert_eq!(
            ["a.JPG", "a.tar.gz", "png", "a."].map(icon),
            ["image", "archive", "file", "file"]
        );
        assert_eq!(["Straße", "ΟΔΟΣ"].map(folded), ["STRASSE", "οδος"].map(folded));
    }

    #[test]
    fn odd_characters_stay_harmless() {
        assert_eq!(shown("a\r\n\u{202e}gpj.exe"), "a␍␊\u{fffd}gpj.exe");
        let names = ["..", "", ".. ", r"C:\x", "a.b"].map(file_name);
        assert_eq!(names, ["_..", "_", "_.. ", "C__x", "a.b"]);
        assert_eq!(
            disposition("attachment", "é\"\r\n;.txt"),
            "attachment; filename=\"_____.txt\"; filename*=UTF-8''%C3%A9___%3B.txt"
        );
        assert_eq!(shell_word("it's $x").as_deref(), Some(r"'it'\''s $x'"));
        assert_eq!(shell_word("a\nb"), None);
    }
}
