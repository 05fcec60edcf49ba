//! The values of the settings for CORS and the website: the protobuf messages of the crate `bucket-web`. See [`super::setting`].

use bucket_web::{CorsRules, WebsiteRules};
use bytes::Bytes;

use super::codec::{self, Record, Undecodable};

const VERSION: u8 = 1;

macro_rules! records {
    ($($rules:ty = $name:literal;)*) => {$(
        impl Record for $rules {
            const NAME: &'static str = $name;

            fn encode(&self) -> Bytes {
                codec::seal(VERSION, self)
            }

            fn decode(value: &[u8]) -> Result<Self, Undecodable> {
                codec::open(Self::NAME, VERSION, value)
            }
        }
    )*};
}

records! {
    CorsRules = "CORS configuration";
    WebsiteRules = "website configuration";
}

#[cfg(test)]
mod tests {
    use bucket_web::{CorsRule, RedirectTarget, RoutingRule};

    use super::*;

    #[test]
    fn the_stored_forms_are_golden() {
        let (text, list) = (|text: &str| Some(text.to_owned()), |text: &str| vec![text.to_owned()]);
        let rule = CorsRule {
            id: text("a"),
            origins: list("b"),
            methods: list("c"),
            allowed_headers: list("d"),
            exposed_headers: list("e"),
            max_age_seconds: Some(0),
        };
        let cors = CorsRules { rules: vec![rule] };
        codec::testing::golden(&cors, "010a110a01611201621a01632201642a01653000");
        let target = RedirectTarget {
            protocol: text("a"),
            host: text("b"),
            key_prefix: text("c"),
            key: text("d"),
            status: Some(1),
        };
        let website = WebsiteRules {
            index_suffix: text("i"),
            error_key: text("e"),
            redirect_all: Some(RedirectTarget::default()),
            routing: vec![RoutingRule { key_prefix: text("p"), error_status: Some(2), target }],
        };
        let stored = "010a01691201651a0022150a017010021a0e0a01611201621a01632201642801";
        codec::testing::golden(&website, stored);
    }
}
