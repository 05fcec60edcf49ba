//! The token by which operators show who they are, to the API on the admin listener.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use runtime::Entropy;
use tenancy::Secret;

/// Shortest token that is accepted.
const MIN_CHARS: usize = 16;

/// See the module.
#[derive(Clone, Debug)]
pub struct OperatorToken(Secret);

/// A token that could be guessed, or cannot stand in a header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an operators' token has at least {MIN_CHARS} visible ASCII characters")]
pub struct WeakToken;

impl OperatorToken {
    /// One that was given or kept.
    ///
    /// # Errors
    /// [`WeakToken`].
    pub fn new(secret: Secret) -> Result<Self, WeakToken> {
        let text = secret.expose();
        let is_fine = text.len() >= MIN_CHARS && text.bytes().all(|b| b.is_ascii_graphic());
        if is_fine { Ok(Self(secret)) } else { Err(WeakToken) }
    }

    /// A new one, of 256 random bits.
    pub fn random(entropy: &dyn Entropy) -> Self {
        Self(Secret::new(format!("{:032x}{:032x}", entropy.u128(), entropy.u128())))
    }

    /// Its text, to be kept in private.
    pub fn expose(&self) -> &str {
        self.0.expose()
    }

    /// Whether `offered` is this one. Takes the same time wherever it differs.
    pub fn is(&self, offered: &str) -> bool {
        verify_slices_are_equal(self.expose().as_bytes(), offered.as_bytes()).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use runtime::SimEntropy;

    use super::*;

    #[test]
    fn only_the_whole_token_is_it() {
        let token = OperatorToken::random(&SimEntropy::new(1));
        let text = token.expose().to_owned();
        assert!(text.len() == 64 && token.is(&text));
        for other in ["", &text[1..], &(text.clone() + "0"), &text.replace(&text[..1], "x")] {
            assert!(!token.is(other), "{other}");
        }
        assert!(OperatorToken::new(Secret::new(text)).is_ok());
        for weak in ["", "0123456789abcde", "0123456789 abcdef", "0123456789abcdef\n"] {
            assert!(OperatorToken::new(Secret::new(weak)).is_err(), "{weak}");
        }
    }
}
