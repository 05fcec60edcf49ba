//! Certificates, keys and tokens as editors, shells and web forms save them.

use zeroize::Zeroizing;

const DASHES: &str = "-----";

/// Removes a byte order mark, and converts UTF-16, which PowerShell writes, to UTF-8. Other bytes stay as they are.
pub fn plain_text(bytes: &[u8]) -> Zeroizing<Vec<u8>> {
    let (units, unit): (_, fn([u8; 2]) -> u16) = match bytes {
        [0xFF, 0xFE, rest @ ..] => (rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => (rest, u16::from_be_bytes),
        [_, 0, _, 0, ..] => (bytes, u16::from_le_bytes),
        [0, _, 0, _, ..] => (bytes, u16::from_be_bytes),
        [0xEF, 0xBB, 0xBF, rest @ ..] | rest => return Zeroizing::new(rest.to_vec()),
    };
    // A text that grows would leave parts of a secret behind.
    let mut text = String::with_capacity(2 * bytes.len());
    let letters = char::decode_utf16(units.as_chunks::<2>().0.iter().copied().map(unit));
    text.extend(letters.map(|letter| letter.unwrap_or(char::REPLACEMENT_CHARACTER)));
    Zeroizing::new(text.into_bytes())
}

/// The PEM blocks of a file in strict form; empty if it has none. The file may be indented, and its lines may end in
/// CR, a space or a written `\n`. Lines that begin with `#` are comments. A block without an end stays without one.
pub fn strict_pem(bytes: &[u8]) -> Zeroizing<Vec<u8>> {
    let plain = plain_text(bytes);
    let text = Zeroizing::new(String::from_utf8_lossy(&plain).into_owned());
    let mut pem = String::with_capacity(2 * text.len());
    let mut is_inside = false;
    for line in text.split(['\r', '\n']).filter(|line| !line.trim_start().starts_with('#')) {
        for (at, piece) in line.split(DASHES).enumerate() {
            if at > 0 && (piece.starts_with("BEGIN ") || piece.starts_with("END ")) {
                is_inside = piece.starts_with("BEGIN ");
                pem.extend([DASHES, piece, DASHES, "\n"]);
            } else if is_inside {
                let rows = piece.split("\\n").flat_map(|row| row.split("\\r"));
                pem.extend(rows.flat_map(str::split_whitespace).flat_map(|row| [row, "\n"]));
            }
        }
    }
    Zeroizing::new(pem.into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEM: &str = "-----BEGIN A B-----\nabcd\nef==\n-----END A B-----\n";

    #[test]
    fn pem_is_read_as_people_save_it() {
        let two = PEM.repeat(2);
        let mut texts = vec![format!("\u{feff}{PEM}").repeat(2), format!("```pem\n{two}```")];
        texts.extend(["\r", "\r\n", "\n\t  ", " ", "\\r\\n", ""].map(|end| two.replace('\n', end)));
        texts.push(format!("# {}\nBEGIN here\n{two}", PEM.replace('\n', "\n# ")));
        for text in texts {
            let little: Vec<_> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big: Vec<_> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [text.as_bytes(), &little, &big] {
                let read = String::from_utf8(strict_pem(bytes).to_vec()).unwrap();
                assert_eq!(read.replace("abcdef", "abcd\nef"), two, "{text:?}");
            }
        }
        assert_eq!(*strict_pem(&PEM.as_bytes()[..22]), b"-----BEGIN A B-----\nab\n");
        assert!(strict_pem(b"\x30\x82\x01\xff").is_empty());
    }
}
