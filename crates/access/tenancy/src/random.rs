//! Random text for ids and secrets.

use runtime::Entropy;

const CAPITALS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
/// No punctuation: a secret survives every shell and can be selected with a double click.
const LETTERS_AND_DIGITS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";

/// Capital letters and digits, five bits each.
pub(crate) fn capitals(entropy: &dyn Entropy, len: usize) -> String {
    text(entropy, CAPITALS, len)
}

/// Letters of both cases and digits.
pub(crate) fn letters_and_digits(entropy: &dyn Entropy, len: usize) -> String {
    text(entropy, LETTERS_AND_DIGITS, len)
}

/// Every letter is equally likely: bytes beyond the last whole multiple of the alphabet are thrown away.
fn text(entropy: &dyn Entropy, alphabet: &[u8], len: usize) -> String {
    let whole = 256 - 256 % alphabet.len();
    let mut text = String::with_capacity(len);
    while text.len() < len {
        let mut bytes = [0; 64];
        entropy.fill(&mut bytes);
        let fair = bytes.iter().map(|byte| usize::from(*byte)).filter(|byte| *byte < whole);
        let letters = fair.filter_map(|byte| alphabet.get(byte % alphabet.len())).copied();
        text.extend(letters.map(char::from).take(len - text.len()));
    }
    text
}
