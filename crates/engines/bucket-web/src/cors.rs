//! CORS rules: which pages of other origins may call a bucket (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/cors.html>).

const RULES_MAX: usize = 100;
const METHODS: [&str; 5] = ["GET", "PUT", "HEAD", "POST", "DELETE"];

/// The CORS rules of a bucket.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CorsRules {
    /// The first rule that matches a request decides.
    #[prost(message, repeated, tag = "1")]
    pub rules: Vec<CorsRule>,
}

/// One CORS rule.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CorsRule {
    /// The owner's name for the rule.
    #[prost(string, optional, tag = "1")]
    pub id: Option<String>,
    /// Patterns of origins, each with at most one `*`.
    #[prost(string, repeated, tag = "2")]
    pub origins: Vec<String>,
    /// The allowed methods, in upper case.
    #[prost(string, repeated, tag = "3")]
    pub methods: Vec<String>,
    /// Patterns of the request headers that a page may send, each with at most one `*`. Case does not count.
    #[prost(string, repeated, tag = "4")]
    pub allowed_headers: Vec<String>,
    /// The reply headers that a page may read.
    #[prost(string, repeated, tag = "5")]
    pub exposed_headers: Vec<String>,
    /// Seconds for which a browser may cache a preflight.
    #[prost(uint32, optional, tag = "6")]
    pub max_age_seconds: Option<u32>,
}

/// The request that a page makes or announces.
#[derive(Clone, Copy, Debug)]
pub struct CorsRequest<'a> {
    /// The page's origin.
    pub origin: &'a str,
    /// The request's method.
    pub method: &'a str,
    /// The names of the announced headers.
    pub headers: &'a [String],
}

/// The rule that allows a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CorsGrant<'a> {
    /// The rule.
    pub rule: &'a CorsRule,
    /// Set when the origin matched the pattern `*`. The reply then names no origin and allows no credentials.
    pub is_for_any_origin: bool,
}

/// A fault in CORS rules. The messages are AWS's where it has one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidCors {
    /// There are more than 100 rules.
    #[error("The number of CORS rules should not exceed allowed limit of {RULES_MAX} rules.")]
    TooManyRules,
    /// A rule names a method that S3 lacks.
    #[error("Found unsupported HTTP method in CORS config. Unsupported method is {0}")]
    Method(String),
    /// The pattern in this element has several wildcards.
    #[error("{0} \"{1}\" can not have more than one wildcard.")]
    Wildcards(&'static str, String),
    /// An exposed header has a wildcard.
    #[error(
        "ExposeHeader \"{0}\" contains wildcard. We currently do not support wildcard for ExposeHeader."
    )]
    ExposedWildcard(String),
    /// The header name in this element is not printable ASCII.
    #[error("{0} \"{1}\" contains invalid character.")]
    HeaderName(&'static str, String),
}

impl CorsRules {
    /// Validates the rules as AWS does.
    ///
    /// # Errors
    /// The first fault.
    pub fn validate(&self) -> Result<(), InvalidCors> {
        if self.rules.len() > RULES_MAX {
            return Err(InvalidCors::TooManyRules);
        }
        self.rules.iter().try_for_each(CorsRule::validate)
    }

    /// The first rule that allows the origin, the method and every header of `request`.
    pub fn grant(&self, request: CorsRequest<'_>) -> Option<CorsGrant<'_>> {
        self.rules.iter().find_map(|rule| rule.grant(request))
    }
}

impl CorsRule {
    fn validate(&self) -> Result<(), InvalidCors> {
        if let Some(method) = self.methods.iter().find(|name| !METHODS.contains(&name.as_str())) {
            return Err(InvalidCors::Method(method.clone()));
        }
        let (allowed, exposed) =
            (("AllowedHeader", &self.allowed_headers), ("ExposeHeader", &self.exposed_headers));
        for (element, patterns) in [("AllowedOrigin", &self.origins), allowed] {
            if let Some(pattern) = patterns.iter().find(|text| text.matches('*').count() > 1) {
                return Err(InvalidCors::Wildcards(element, pattern.clone()));
            }
        }
        let is_printable = |name: &str| name.bytes().all(|byte| matches!(byte, b' '..=b'~'));
        for (element, names) in [allowed, exposed] {
            if let Some(name) = names.iter().find(|name| !is_printable(name)) {
                return Err(InvalidCors::HeaderName(element, name.clone()));
            }
        }
        let wildcard = self.exposed_headers.iter().find(|name| name.contains('*'));
        wildcard.map_or(Ok(()), |name| Err(InvalidCors::ExposedWildcard(name.clone())))
    }

    fn grant(&self, request: CorsRequest<'_>) -> Option<CorsGrant<'_>> {
        self.methods.iter().find(|method| *method == request.method)?;
        let origin = self.origins.iter().find(|text| matches(text, request.origin, str::eq))?;
        let is_allowed = |name: &String| {
            self.allowed_headers.iter().any(|text| matches(text, name, str::eq_ignore_ascii_case))
        };
        let grant = CorsGrant { rule: self, is_for_any_origin: origin == "*" };
        request.headers.iter().all(is_allowed).then_some(grant)
    }
}

/// Whether `text` fits a pattern, in which one `*` stands for any text.
fn matches(pattern: &str, text: &str, is_equal: fn(&str, &str) -> bool) -> bool {
    let Some((prefix, suffix)) = pattern.split_once('*') else { return is_equal(pattern, text) };
    let Some((front, rest)) = text.split_at_checked(prefix.len()) else { return false };
    let back = rest.len().checked_sub(suffix.len()).and_then(|at| rest.get(at..));
    is_equal(prefix, front) && back.is_some_and(|back| is_equal(suffix, back))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split_terminator(' ').map(str::to_owned).collect()
    }

    fn rule(origins: &str, methods: &str, headers: &str) -> CorsRule {
        let (origins, methods, allowed_headers) = (words(origins), words(methods), words(headers));
        CorsRule { origins, methods, allowed_headers, ..CorsRule::default() }
    }

    #[test]
    fn the_first_rule_that_allows_everything_decides() {
        let rules = vec![
            rule("https://*.example.com", "PUT POST", "Content-Type x-amz-*"),
            rule("https://app.test ab*ba *", "GET", ""),
            rule("https://app.test", "GET", "range"),
        ];
        let rules = CorsRules { rules };
        for (origin, method, headers, expected) in [
            ("https://a.b.example.com", "PUT", "content-type X-Amz-Date", Some((0, false))),
            ("https://a.example.com", "PUT", "content-type range", None),
            ("https://a.example.com", "put", "", None),
            ("https://example.com", "PUT", "", None),
            ("http://a.example.com", "PUT", "", None),
            ("https://a.example.com.other.test", "PUT", "", None),
            ("https://app.test", "GET", "", Some((1, false))),
            ("abba", "GET", "", Some((1, false))),
            ("aba", "GET", "", Some((1, true))),
            ("aé", "GET", "", Some((1, true))),
            ("https://app.test", "GET", "range", Some((2, false))),
        ] {
            let grant = rules.grant(CorsRequest { origin, method, headers: &words(headers) });
            let expected = expected.map(|(at, is_for_any_origin): (usize, _)| CorsGrant {
                rule: &rules.rules[at],
                is_for_any_origin,
            });
            assert_eq!(grant, expected, "{origin} {method} {headers}");
        }
    }

    #[test]
    fn validation_names_the_fault() {
        let good = rule("*", "GET", "*");
        let exposing = |name| CorsRule { exposed_headers: words(name), ..good.clone() };
        for (rule, fault) in [
            (rule("*", "OPTIONS", ""), InvalidCors::Method("OPTIONS".into())),
            (rule("*.*", "GET", ""), InvalidCors::Wildcards("AllowedOrigin", "*.*".into())),
            (rule("*", "GET", "**"), InvalidCors::Wildcards("AllowedHeader", "**".into())),
            (exposing("x-*"), InvalidCors::ExposedWildcard("x-*".into())),
            (exposing("a\r\nb"), InvalidCors::HeaderName("ExposeHeader", "a\r\nb".into())),
        ] {
            assert_eq!(CorsRules { rules: vec![good.clone(), rule] }.validate(), Err(fault));
        }
        let of = |count| CorsRules { rules: vec![good.clone(); count] }.validate();
        assert_eq!((of(100), of(101)), (Ok(()), Err(InvalidCors::TooManyRules)));
    }
}
