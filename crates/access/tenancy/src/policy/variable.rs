//! Policy variables: `${aws:username}` and `${aws:PrincipalTag/team, 'none'}`.

use super::AccessRequest;
use super::effort::Effort;
use super::keys::PolicyKey;

#[derive(Clone, Debug)]
pub(super) struct PolicyVariable {
    pub(super) key: PolicyKey,
    default: Option<String>,
}

impl PolicyVariable {
    /// Parses the text after `${`, and returns the text after `}`.
    pub(super) fn parse(text: &str) -> Option<(Self, &str)> {
        let (key, rest) = text.split_at(text.find([',', '}'])?);
        let (default, rest) = match rest.strip_prefix(',') {
            Some(rest) => {
                let (default, rest) = rest.trim_start().strip_prefix('\'')?.split_once('\'')?;
                (Some(default.to_owned()), rest.trim_start())
            }
            None => (None, rest),
        };
        let key = Some(key.trim()).filter(|key| !key.is_empty() && !key.contains(['$', '{']))?;
        Some((Self { key: PolicyKey::new(key), default }, rest.strip_prefix('}')?))
    }

    /// `None` when the key has several values, or has none and there is no default.
    pub(super) fn value(&self, request: &AccessRequest<'_>, effort: &Effort) -> Option<String> {
        let mut values = self.key.values(request, effort).into_iter();
        match (values.next(), values.next()) {
            (None, _) => self.default.clone(),
            (Some(value), None) => Some(value.into_owned()),
            (Some(_), Some(_)) => None,
        }
    }
}
