//! Parses what a request says about its signature. Both kinds of header and of presigned URL become one [`Claim`], so that every check
//! applies to all of them.

use std::borrow::Cow;
use std::collections::HashSet;

use http::{HeaderMap, HeaderName, header};
use types::UnixMillis;

use super::{
    ALGORITHM, Malformed, Query, Service, SignatureError, TERMINATOR, VendorHeader, timestamp,
};

/// How far the client's clock may differ from the server's.
pub const SKEW_MAX_SECONDS: u64 = 15 * 60;
/// The longest lifetime of a presigned URL of Version 4.
const LIFETIME_MAX_SECONDS: i64 = 7 * 24 * 3600;
/// The fields of the `Authorization` header.
const FIELDS: [&str; 3] = ["Credential", "SignedHeaders", "Signature"];

/// Where the signature is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Means {
    /// In the `Authorization` header.
    Header,
    /// In the query: a presigned URL.
    Query,
    /// In the query, with Signature Version 2.
    QueryOfVersion2,
    /// In the `Authorization` header, with Signature Version 2.
    HeaderOfVersion2,
}

impl Means {
    /// Whether the signature is of Version 2.
    pub fn is_version_2(self) -> bool {
        matches!(self, Self::QueryOfVersion2 | Self::HeaderOfVersion2)
    }
}

/// What a request says about its signature: well-formed, but not verified.
#[derive(Clone, Debug)]
pub struct Claim {
    means: Means,
    service: Service,
    /// Credential, signed headers, signature and timestamp in one allocation; `ends` divides it.
    text: String,
    ends: [usize; 3],
    access_key_len: usize,
    validity: Validity,
}

/// When a signature is valid, in seconds since 1970.
#[derive(Clone, Copy, Debug)]
enum Validity {
    Around { signed_at: u64 },
    From { signed_at: u64, lifetime: u64 },
    Until { end: u64 },
}

impl Claim {
    /// Reads the claim in the `Authorization` header.
    ///
    /// # Errors
    /// The header is missing or malformed, or it is for another service.
    pub fn from_header(headers: &HeaderMap, service: Service) -> Result<Self, SignatureError> {
        let text = only_header(headers, "authorization")?.ok_or(SignatureError::Missing)?;
        let (scheme, fields) = text.split_once(' ').unwrap_or((text, ""));
        if scheme != ALGORITHM {
            // Errors repeat the scheme. A word that stands alone may be a token instead.
            let is_scheme = !fields.is_empty() || scheme.starts_with("AWS");
            let shown = if is_scheme { scheme } else { "" };
            return Err(SignatureError::UnsupportedScheme(shown.to_owned()));
        }
        let fields = parse_fields(fields, service)?;
        let date: Option<Cow<'_, str>> = match only_header(headers, "x-amz-date")? {
            // botocore dates a request by `Date` if its caller has set that. The signature covers the same time in the basic form.
            None if service == Service::S3 => only_header(headers, "date")?
                .and_then(timestamp::parse_rfc_2822)
                .and_then(|seconds| UnixMillis(seconds * 1000).to_iso8601_basic())
                .map(Cow::Owned),
            date => date.map(Cow::Borrowed),
        };
        Ok(Self::of_version_4(service, fields, &date.ok_or(Malformed::MissingDate)?, None)?)
    }

    /// Where a request for S3 has its signature.
    ///
    /// # Errors
    /// It has none, or several.
    pub fn locate(headers: &HeaderMap, query: &Query) -> Result<Means, SignatureError> {
        let in_headers = headers.get_all(header::AUTHORIZATION).iter().count();
        let has_any = |names: &[&str]| names.iter().any(|name| query.has(name));
        let version_4 = has_any(&["X-Amz-Algorithm", "X-Amz-Credential", "X-Amz-Signature"]);
        match (in_headers, version_4, has_any(&["Signature", "AWSAccessKeyId"])) {
            (0, false, false) => Err(SignatureError::Missing),
            (1, false, false) if headers[header::AUTHORIZATION].as_bytes().starts_with(b"AWS ") => {
                Ok(Means::HeaderOfVersion2)
            }
            (1, false, false) => Ok(Means::Header),
            (0, true, false) => Ok(Means::Query),
            (0, false, true) => Ok(Means::QueryOfVersion2),
            _ => Err(SignatureError::Ambiguous),
        }
    }

    /// Reads the claim of a request for S3 from where [`Self::locate`] found it.
    ///
    /// # Errors
    /// The claim is malformed.
    pub fn for_s3(
        means: Means,
        headers: &HeaderMap,
        query: &Query,
    ) -> Result<Self, SignatureError> {
        match means {
            Means::Header => Self::from_header(headers, Service::S3),
            Means::Query => Ok(Self::from_query(query, Service::S3)?),
            Means::QueryOfVersion2 => Ok(Self::from_query_of_version_2(query)?),
            Means::HeaderOfVersion2 => Self::from_header_of_version_2(headers),
        }
    }

    /// Where the signature is.
    pub fn means(&self) -> Means {
        self.means
    }

    /// The id of the key that is said to have signed.
    pub fn access_key(&self) -> &str {
        &self.text[..self.access_key_len]
    }

    /// The region of the credential scope; Version 2 has none.
    pub fn region(&self) -> Option<&str> {
        self.scope().split('/').nth(1)
    }

    /// The signature as the client sent it: hexadecimal, or Base64 for Version 2.
    pub fn signature(&self) -> &str {
        &self.text[self.ends[1]..self.ends[2]]
    }

    /// `X-Amz-Date` as the client sent it; `Expires` or the date header for Version 2.
    pub fn date(&self) -> &str {
        &self.text[self.ends[2]..]
    }

    /// The time at which a presigned URL of Version 4 was signed.
    pub fn presigned_at(&self) -> Option<UnixMillis> {
        match self.validity {
            Validity::From { signed_at, .. } => Some(UnixMillis(signed_at.saturating_mul(1000))),
            Validity::Around { .. } | Validity::Until { .. } => None,
        }
    }

    /// Checks that the signature covers `host`, every `x-amz-*` header and every [`VendorHeader`]. Otherwise the holder
    /// of a presigned PUT could turn it into a copy of any object that its signer can read.
    ///
    /// # Errors
    /// [`SignatureError::UnsignedHeaders`].
    pub fn check_coverage(&self, headers: &HeaderMap) -> Result<(), SignatureError> {
        if self.means.is_version_2() {
            // Version 2 always covers the bucket and `x-amz-*`, and cannot cover a vendor's header.
            let of_vendors = headers.keys().filter_map(|name| VendorHeader::find(name.as_str()));
            let unsigned = Vec::from_iter(of_vendors.map(|header| header.name().to_owned()));
            if unsigned.is_empty() {
                return Ok(());
            }
            return Err(SignatureError::UnsignedHeaders(unsigned));
        }
        let is_required = |name: &&str| self.service.requires_signed(name);
        let sent = || headers.keys().map(HeaderName::as_str).filter(is_required);
        let signed = || self.signed_headers().split(';');
        // The signed names are unique, so equal counts prove that none is missing.
        let covered =
            signed().filter(is_required).filter(|name| headers.contains_key(*name)).count();
        let covers_host = signed().any(|name| name == "host");
        if covers_host && covered == sent().count() {
            return Ok(());
        }
        let signed: HashSet<&str> = signed().collect();
        let mut unsigned: Vec<String> =
            sent().filter(|name| !signed.contains(name)).map(str::to_owned).collect();
        unsigned.sort_unstable();
        unsigned.extend((!covers_host).then(|| "host".to_owned()));
        Err(SignatureError::UnsignedHeaders(unsigned))
    }

    /// Checks that the signature is valid at `now`.
    ///
    /// # Errors
    /// [`SignatureError::Premature`], [`SignatureError::Stale`] or [`SignatureError::Expired`].
    pub fn check_time(&self, now: UnixMillis) -> Result<(), SignatureError> {
        let now = now.seconds();
        let expired = |end_seconds, lifetime_seconds| SignatureError::Expired {
            end_seconds,
            lifetime_seconds,
        };
        match self.validity {
            Validity::Around { signed_at } | Validity::From { signed_at, .. }
                if signed_at > now + SKEW_MAX_SECONDS =>
            {
                Err(SignatureError::Premature(self.date().to_owned()))
            }
            Validity::Around { signed_at } if now > signed_at + SKEW_MAX_SECONDS => {
                Err(SignatureError::Stale(self.date().to_owned()))
            }
            Validity::From { signed_at, lifetime }
                if lifetime == 0 || now > signed_at + lifetime =>
            {
                Err(expired(signed_at + lifetime, Some(lifetime)))
            }
            Validity::Until { end } if now > end => Err(expired(end, None)),
            Validity::Around { .. } | Validity::From { .. } | Validity::Until { .. } => Ok(()),
        }
    }

    pub(super) fn service(&self) -> Service {
        self.service
    }

    /// The access key and the scope: `KEY/20150830/us-east-1/s3/aws4_request`.
    pub(super) fn credential(&self) -> &str {
        &self.text[..self.ends[0]]
    }

    /// The credential without its access key; empty for Version 2.
    pub(super) fn scope(&self) -> &str {
        self.credential().get(self.access_key_len + 1..).unwrap_or_default()
    }

    /// Unique lower-case names, joined by `;`.
    pub(super) fn signed_headers(&self) -> &str {
        &self.text[self.ends[0]..self.ends[1]]
    }

    pub(super) fn from_query(query: &Query, service: Service) -> Result<Self, Malformed> {
        let only = |name| query.only(name).ok_or(Malformed::Parameter(name));
        if only("X-Amz-Algorithm")? != ALGORITHM {
            return Err(Malformed::Algorithm);
        }
        let lifetime = match only("X-Amz-Expires")?.parse::<i64>() {
            Ok(seconds @ 0..=LIFETIME_MAX_SECONDS) => seconds.unsigned_abs(),
            Ok(..0) => return Err(Malformed::LifetimeTooShort),
            Ok(_) => return Err(Malformed::LifetimeTooLong),
            Err(_) => return Err(Malformed::LifetimeNotNumber),
        };
        let fields =
            [only("X-Amz-Credential")?, only("X-Amz-SignedHeaders")?, only("X-Amz-Signature")?];
        Self::of_version_4(service, fields, only("X-Amz-Date")?, Some(lifetime))
    }

    /// The URL lives as long as its signer chose.
    fn from_query_of_version_2(query: &Query) -> Result<Self, Malformed> {
        let only = |name| query.only(name).ok_or(Malformed::Parameter(name));
        let (access_key, signature) = (only("AWSAccessKeyId")?, only("Signature")?);
        let expires = only("Expires")?;
        let end = expires.parse().ok().filter(|_| !expires.starts_with('+'));
        let validity =
            Validity::Until { end: end.ok_or_else(|| Malformed::Date(expires.to_owned()))? };
        let texts = [access_key, "", signature, expires];
        Ok(Self::new(Means::QueryOfVersion2, Service::S3, texts, access_key.len(), validity))
    }

    /// `Authorization: AWS KEY:SIGNATURE`, dated by `x-amz-date` or else by `Date`.
    fn from_header_of_version_2(headers: &HeaderMap) -> Result<Self, SignatureError> {
        let text =
            only_header(headers, "authorization")?.and_then(|text| text.strip_prefix("AWS "));
        let (access_key, signature) =
            text.and_then(|text| text.rsplit_once(':')).ok_or(Malformed::Credential)?;
        let date = only_header(headers, "x-amz-date")?.or(only_header(headers, "date")?);
        let date = date.ok_or(Malformed::MissingDate)?;
        let signed_at =
            timestamp::parse_rfc_2822(date).ok_or_else(|| Malformed::Date(date.to_owned()))?;
        let (texts, validity) = ([access_key, "", signature, date], Validity::Around { signed_at });
        Ok(Self::new(Means::HeaderOfVersion2, Service::S3, texts, access_key.len(), validity))
    }

    /// Only a presigned URL has a `lifetime`.
    fn of_version_4(
        service: Service,
        [credential, signed_headers, signature]: [&str; 3],
        date: &str,
        lifetime: Option<u64>,
    ) -> Result<Self, Malformed> {
        let mut elements = credential.split('/');
        let [Some(access_key), Some(day), Some(_region), Some(named), Some(terminator), None] =
            [(); 6].map(|()| elements.next())
        else {
            return Err(Malformed::Credential);
        };
        if named != service.name() {
            return Err(Malformed::Service(service));
        }
        if terminator != TERMINATOR {
            return Err(Malformed::Terminator);
        }
        let signed_at = timestamp::parse(date).ok_or_else(|| Malformed::Date(date.to_owned()))?;
        if date.get(..8) != Some(day) {
            return Err(Malformed::ScopeDate);
        }
        let (means, validity) = match lifetime {
            None => (Means::Header, Validity::Around { signed_at }),
            Some(lifetime) => (Means::Query, Validity::From { signed_at, lifetime }),
        };
        let signed_headers = unique_names(signed_headers, service, means)?;
        let texts = [credential, &signed_headers, signature, date];
        Ok(Self::new(means, service, texts, access_key.len(), validity))
    }

    fn new(
        means: Means,
        service: Service,
        texts: [&str; 4],
        access_key_len: usize,
        validity: Validity,
    ) -> Self {
        let [first, second, third, _] = texts.map(str::len);
        let ends = [first, first + second, first + second + third];
        Self { means, service, text: texts.concat(), ends, access_key_len, validity }
    }
}

/// The values of [`FIELDS`]. S3 refuses other fields. The other services skip them, and also take a space for a comma.
fn parse_fields(text: &str, service: Service) -> Result<[&str; 3], Malformed> {
    let mut values = [None; 3];
    let separators: &[char] = if service == Service::S3 { &[','] } else { &[',', ' '] };
    for field in text.split(separators) {
        let known = field.trim().split_once('=').ok_or(Malformed::FieldWithoutValue).and_then(
            |(name, value)| {
                let at = FIELDS.iter().position(|known| *known == name);
                Ok((at.ok_or(Malformed::UnknownField)?, value))
            },
        );
        match known {
            Ok((at, _)) if values[at].is_some() => {
                return Err(Malformed::RepeatedField(FIELDS[at]));
            }
            Ok((at, value)) => values[at] = Some(value),
            Err(fault) if service == Service::S3 => return Err(fault),
            Err(_) => {}
        }
    }
    let value = |at: usize| values[at].ok_or(Malformed::MissingField(FIELDS[at]));
    Ok([value(0)?, value(1)?, value(2)?])
}

/// The list of signed headers as the canonical request has it. Each name appears once, so that the canonical request is no longer than
/// the request. Only S3 tolerates an unsorted list: it sorts that of a header and keeps that of a URL, whose query signs it.
fn unique_names(list: &str, service: Service, means: Means) -> Result<Cow<'_, str>, Malformed> {
    let is_lower_case = |byte: u8| byte.is_ascii_graphic() && !byte.is_ascii_uppercase();
    let names = || list.split(';');
    if !list.bytes().all(is_lower_case) || names().any(str::is_empty) {
        return Err(Malformed::SignedHeaders);
    }
    if names().is_sorted_by(|one, next| one < next) {
        return Ok(list.into());
    }
    if service != Service::S3 {
        return Err(Malformed::SignedHeaders);
    }
    let mut sorted: Vec<&str> = names().collect();
    sorted.sort_unstable();
    sorted.dedup();
    let keeps_order = means == Means::Query && sorted.len() == names().count();
    Ok(if keeps_order { list.into() } else { sorted.join(";").into() })
}

/// The trimmed text of a header that must not be repeated.
pub(super) fn only_header<'h>(
    headers: &'h HeaderMap,
    name: &'static str,
) -> Result<Option<&'h str>, SignatureError> {
    let mut values = headers.get_all(name).iter();
    let Some(value) = values.next() else { return Ok(None) };
    match std::str::from_utf8(value.as_bytes()) {
        Ok(text) if values.next().is_none() => Ok(Some(text.trim())),
        _ => Err(SignatureError::InvalidHeader(name)),
    }
}
