//! The documents of the settings that are only stored: their shapes and rules. Not here: the operations on them.

use objects::{StoredSetting, StoredSettingError};
use tenancy::action;
use types::limits::OBJECT_KEY_MAX_BYTES;
use xml::Element;

use crate::address::clip;
use crate::error::{ApiError, ApiResult, Code};
use crate::mapping;
use crate::xml_shape::ElementContent::{Either, Fields, Several, Text, Word};
use crate::xml_shape::ElementShape;

const ID_MAX_BYTES: usize = 64;
const ARN_MAX_CHARS: usize = 2048;
const FILTER_TAGS_MAX: usize = 50;
const TIERING_MAX_DAYS: u32 = 730;

/// The wire form of a stored setting.
pub(crate) trait SettingForm: StoredSetting {
    /// The document.
    const SHAPE: ElementShape;
    /// The root element of a list of such documents; `None` if a bucket has only one, which has no id.
    const LIST: Option<&'static str> = None;
    /// The content of the document in a bucket that has none; `None` answers 404.
    const UNSET: Option<&'static str> = None;

    /// Checks the rules that the shape does not express.
    fn check(_bucket: &str, _document: &Element) -> ApiResult<()> {
        Ok(())
    }
}

const ID: ElementShape = ElementShape::required("Id", Text(ID_MAX_BYTES));
const PREFIX: ElementShape = ElementShape::optional("Prefix", Text(OBJECT_KEY_MAX_BYTES));
const ACCESS_POINT: ElementShape = ElementShape::optional("AccessPointArn", Text(ARN_MAX_CHARS));
const TAG: ElementShape = ElementShape::optional(
    "Tag",
    Fields(&[ElementShape::required("Key", Text(128)), ElementShape::required("Value", Text(256))]),
);
const TAGS: ElementShape = TAG.up_to(FILTER_TAGS_MAX);
const FILTER: ElementShape = ElementShape::optional(
    "Filter",
    Either(&[PREFIX, TAG, ElementShape::optional("And", Several(&[PREFIX, TAGS]))]),
);

impl SettingForm for action::PutBucketRequestPayment {
    const SHAPE: ElementShape = ElementShape::required(
        "RequestPaymentConfiguration",
        Fields(&[ElementShape::required("Payer", Word(&["BucketOwner", "Requester"]))]),
    );
    const UNSET: Option<&'static str> = Some("<Payer>BucketOwner</Payer>");
}

impl SettingForm for action::PutAccelerateConfiguration {
    const SHAPE: ElementShape = ElementShape::required(
        "AccelerateConfiguration",
        Fields(&[ElementShape::required("Status", Word(&["Enabled", "Suspended"]))]),
    );
    const UNSET: Option<&'static str> = Some("");

    fn check(bucket: &str, _: &Element) -> ApiResult<()> {
        let message = "A bucket with a period in its name cannot have transfer acceleration.";
        if bucket.contains('.') {
            Err(ApiError::with(Code::InvalidRequest, message))
        } else {
            Ok(())
        }
    }
}

const EXPORT_BUCKET: ElementShape = ElementShape::required(
    "S3BucketDestination",
    Fields(&[
        ElementShape::required("Format", Word(&["CSV"])),
        ElementShape::optional("BucketAccountId", Text(12)),
        ElementShape::required("Bucket", Text(ARN_MAX_CHARS)),
        PREFIX,
    ]),
);
const DATA_EXPORT: ElementShape = ElementShape::optional(
    "DataExport",
    Fields(&[
        ElementShape::required("OutputSchemaVersion", Word(&["V_1"])),
        ElementShape::required("Destination", Fields(&[EXPORT_BUCKET])),
    ]),
);

impl SettingForm for action::PutAnalyticsConfiguration {
    const SHAPE: ElementShape = ElementShape::required(
        "AnalyticsConfiguration",
        Fields(&[
            ID,
            FILTER,
            ElementShape::required("StorageClassAnalysis", Fields(&[DATA_EXPORT])),
        ]),
    );
    const LIST: Option<&'static str> = Some("ListBucketAnalyticsConfigurationResult");
}

const METRICS_FILTER: ElementShape = ElementShape::optional(
    "Filter",
    Either(&[
        PREFIX,
        TAG,
        ACCESS_POINT,
        ElementShape::optional("And", Several(&[PREFIX, TAGS, ACCESS_POINT])),
    ]),
);

impl SettingForm for action::PutMetricsConfiguration {
    const SHAPE: ElementShape =
        ElementShape::required("MetricsConfiguration", Fields(&[ID, METRICS_FILTER]));
    const LIST: Option<&'static str> = Some("ListMetricsConfigurationsResult");
}

const TIERING: ElementShape = ElementShape::required(
    "Tiering",
    Fields(&[
        ElementShape::required("AccessTier", Word(&["ARCHIVE_ACCESS", "DEEP_ARCHIVE_ACCESS"])),
        ElementShape::required("Days", Text(10)),
    ]),
);

impl SettingForm for action::PutIntelligentTieringConfiguration {
    const SHAPE: ElementShape = ElementShape::required(
        "IntelligentTieringConfiguration",
        Fields(&[
            ID,
            FILTER,
            ElementShape::required("Status", Word(&["Enabled", "Disabled"])),
            TIERING.up_to(2),
        ]),
    );
    const LIST: Option<&'static str> = Some("ListBucketIntelligentTieringConfigurationsOutput");

    fn check(_: &str, document: &Element) -> ApiResult<()> {
        let mut former_days = 0;
        for (tier, min_days) in [("ARCHIVE_ACCESS", 90), ("DEEP_ARCHIVE_ACCESS", 180)] {
            let is_it = |child: &&Element| child.only("AccessTier") == Ok(Some(tier));
            let mut tierings = document.children.iter().filter(is_it);
            let Some(tiering) = tierings.next() else { continue };
            let text = tiering.only("Days").ok().flatten().unwrap_or_default();
            let days: u32 = text.parse().map_err(|_| Code::MalformedXml)?;
            let min_days = u32::max(min_days, former_days + 1);
            if tierings.next().is_some() || !(min_days..=TIERING_MAX_DAYS).contains(&days) {
                let message =
                    format!("Name {tier} once, with {min_days} to {TIERING_MAX_DAYS} days.");
                return Err(ApiError::argument("Days", text, message));
            }
            former_days = days;
        }
        Ok(())
    }
}

/// Refuses an id that no document can have.
pub(crate) fn check_id(id: &str) -> ApiResult<()> {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    if (1..=ID_MAX_BYTES).contains(&id.len()) && id.bytes().all(is_legal) {
        return Ok(());
    }
    let message = "The id must have 1 to 64 letters, digits, periods, hyphens and underscores.";
    Err(ApiError::argument("id", clip(id), message))
}

pub(crate) fn error(error: StoredSettingError) -> ApiError {
    match error {
        StoredSettingError::NoSuchDocument => Code::NoSuchConfiguration.into(),
        StoredSettingError::Full => ApiError::with(Code::TooManyConfigurations, error.to_string()),
        StoredSettingError::Failure(failure) => mapping::failure(failure),
    }
}
