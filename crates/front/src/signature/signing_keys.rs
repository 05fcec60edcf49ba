//! Keys that signatures are made with: four rounds of HMAC from a secret, and the same all day.
//! <https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_sigv-create-signed-request.html>

use std::collections::HashMap;
use std::sync::Arc;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::hmac;
use parking_lot::Mutex;
use tenancy::Secret;

/// Keys that are remembered; when there are more, they are derived again.
const KNOWN_MAX: usize = 10_000;

/// What was derived from secrets of late, by the access key. Empty at first.
#[derive(Default)]
pub struct SigningKeys(Mutex<HashMap<String, Derived>>);

struct Derived {
    secret: Secret,
    /// Date, region, service and `aws4_request`.
    scope: [String; 4],
    key: Arc<hmac::Key>,
}

impl SigningKeys {
    /// What this secret signs with in that scope.
    pub(crate) fn of(&self, access_key: &str, secret: &Secret, scope: [&str; 4]) -> Arc<hmac::Key> {
        let is_same = |derived: &&Derived| {
            let (one, other) = (derived.secret.expose(), secret.expose());
            derived.scope == scope
                && verify_slices_are_equal(one.as_bytes(), other.as_bytes()).is_ok()
        };
        if let Some(derived) = self.0.lock().get(access_key).filter(is_same) {
            return derived.key.clone();
        }
        let key = Arc::new(derive(secret, scope));
        let (secret, scope) = (secret.clone(), scope.map(str::to_owned));
        let mut known = self.0.lock();
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.insert(access_key.to_owned(), Derived { secret, scope, key: key.clone() });
        key
    }
}

fn derive(secret: &Secret, scope: [&str; 4]) -> hmac::Key {
    let first = ["AWS4", secret.expose()].concat();
    let first = hmac::Key::new(hmac::HMAC_SHA256, first.as_bytes());
    scope.iter().fold(first, |key, part| {
        hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&key, part.as_bytes()).as_ref())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_secret_or_day_has_another_key() {
        let keys = SigningKeys::default();
        let scope = |day| [day, "us-east-1", "dynamodb", "aws4_request"];
        let sign = |secret: &str, day| {
            hmac::sign(&keys.of("KEY", &Secret::new(secret), scope(day)), b"text").as_ref().to_vec()
        };
        let first = sign("a", "20150830");
        assert_eq!(sign("a", "20150830"), first);
        assert_ne!(sign("b", "20150830"), first);
        assert_ne!(sign("a", "20150831"), first);
        assert_eq!(sign("a", "20150830"), first);
    }
}
