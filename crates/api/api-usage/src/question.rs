//! The routes and their parameters.

use std::fmt::Display;
use std::str::FromStr;

use costs::Grouping;
use front::signature::Query;
use http::{Method, StatusCode, Uri};
use usage::UsageQuery;

use crate::error::ApiError;

const USAGE_PARAMETERS: &[&str] = &["bucket", "by", "history", "limit", "period", "table"];
const COSTS_PARAMETERS: &[&str] = &["by", "format", "month"];

pub(crate) enum Question {
    Usage(UsageQuery),
    Costs { month: Option<String>, form: CostsForm },
    Prices,
    Idle { days: Option<u16> },
    Advice { days: Option<u16> },
}

pub(crate) enum CostsForm {
    Json(Grouping),
    Csv(Grouping),
    Focus,
}

impl Question {
    pub(crate) fn parse(method: &Method, uri: &Uri) -> Result<Self, ApiError> {
        let days = || value(&parameters(uri, &["days"])?, "days");
        match uri.path().trim_end_matches('/') {
            "/usage" if method == Method::GET => Self::usage(&parameters(uri, USAGE_PARAMETERS)?),
            "/costs" if method == Method::GET => Self::costs(&parameters(uri, COSTS_PARAMETERS)?),
            "/prices" if method == Method::GET => parameters(uri, &[]).map(|_| Self::Prices),
            "/idle" if method == Method::GET => Ok(Self::Idle { days: days()? }),
            "/advice" if method == Method::GET => Ok(Self::Advice { days: days()? }),
            _ => {
                let message = "the service ce has GET /usage, /costs, /prices, /idle and /advice, and not the API of Cost Explorer";
                Err(ApiError::new(StatusCode::NOT_FOUND, "UnknownOperation", message))
            }
        }
    }

    /// Its name in logs and metrics.
    pub(crate) fn operation(&self) -> &'static str {
        match self {
            Self::Usage(_) => "GetUsage",
            Self::Costs { .. } => "GetCosts",
            Self::Prices => "GetPrices",
            Self::Idle { .. } => "GetIdlePrefixes",
            Self::Advice { .. } => "GetAdvice",
        }
    }

    fn usage(query: &Query) -> Result<Self, ApiError> {
        Ok(Self::Usage(UsageQuery {
            bucket: value(query, "bucket")?,
            by: value(query, "by")?,
            history: value(query, "history")?,
            limit: value(query, "limit")?,
            period: value(query, "period")?,
            table: value(query, "table")?,
        }))
    }

    fn costs(query: &Query) -> Result<Self, ApiError> {
        let form = match (query.get("format").unwrap_or("json"), value::<Grouping>(query, "by")?) {
            ("json", by) => CostsForm::Json(by.unwrap_or_default()),
            ("csv", by) => CostsForm::Csv(by.unwrap_or_default()),
            ("focus", None) => CostsForm::Focus,
            ("focus", Some(_)) => {
                return Err(ApiError::invalid("FOCUS is not grouped: leave out `by`"));
            }
            _ => return Err(ApiError::invalid("the format is json, csv or focus")),
        };
        Ok(Self::Costs { month: value(query, "month")?, form })
    }
}

/// Refuses unknown and repeated parameters, which would have no effect.
fn parameters(uri: &Uri, known: &[&str]) -> Result<Query, ApiError> {
    let query =
        Query::parse(uri.query()).map_err(|_| ApiError::invalid("the query is not UTF-8"))?;
    if query.iter().count() > known.iter().filter(|name| query.has(name)).count() {
        if known.is_empty() {
            return Err(ApiError::invalid("this path takes no parameters"));
        }
        let known = known.join(", ");
        return Err(ApiError::invalid(format!("the parameters are {known}, each at most once")));
    }
    Ok(query)
}

fn value<T: FromStr<Err: Display>>(query: &Query, name: &str) -> Result<Option<T>, ApiError> {
    let parsed = query.get(name).map(str::parse::<T>).transpose();
    parsed.map_err(|error| ApiError::invalid(format!("{name}: {error}")))
}
