//! The members of AWS's requests that ask for a feature that is not built. Each gets 501, before any effect.
//!
//! Parameters that AWS does not have stay ignored, because MinIO's clients send some of their own.

use crate::error::{ApiError, ApiResult, Code};
use crate::params::Params;

const MEMBERS: [&str; 9] = [
    "ContextProvider",
    "IdentityCenterInstanceArn",
    "MaxSigninSessionDuration",
    "MinimumSessionTokenSize",
    "PolicyExclusionList",
    "ProvidedContexts",
    "ResourceHandlingOption",
    "ResourceOwner",
    "ResourcePolicy",
];

/// Refuses the first of these members that has a value.
pub(crate) fn check(operation: &str, params: &Params) -> ApiResult<()> {
    for (name, value) in params.iter() {
        let member = name.split_once('.').map_or(name, |(member, _)| member);
        // An empty list arrives as its name with an empty value.
        let asks_for_nothing = matches!((name, value), (_, "") | ("MinimumSessionTokenSize", "0"));
        if MEMBERS.contains(&member) && !asks_for_nothing {
            let message = format!(
                "The member {member} of {operation} is not implemented. Nothing was changed."
            );
            return Err(ApiError::new(Code::NotImplemented, message));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_member_with_a_value_is_refused() {
        for (query, is_refused) in [
            ("ContextProvider.SubjectSourceKey=sub", true),
            ("IdentityCenterInstanceArn=arn", true),
            ("MaxSigninSessionDuration=3600", true),
            ("ResetMaxSigninSessionDuration=true", false),
            ("ProvidedContexts=&MinimumSessionTokenSize=0", false),
        ] {
            let params = Params::parse(Some(query), b"").expect("a query");
            assert_eq!(check("Any", &params).is_err(), is_refused, "{query}");
        }
    }
}
