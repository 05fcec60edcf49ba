//! Puts, gets, lists and deletes the settings that are only stored: request payment, acceleration, analytics, metrics and
//! intelligent tiering. They change nothing about how a bucket behaves.

use std::collections::BTreeMap;

use http::StatusCode;
use tenancy::action::{
    PutAccelerateConfiguration, PutAnalyticsConfiguration, PutBucketRequestPayment,
    PutIntelligentTieringConfiguration, PutMetricsConfiguration,
};
use xml::{Element, Writer};

use super::strict_document;
use crate::call::Call;
use crate::error::{ApiError, ApiResult, Code};
use crate::features::stored::{self, SettingForm};
use crate::mapping;
use crate::reply::Reply;
use crate::xml_shape::copy_children;

const DOCUMENT_MAX_BYTES: usize = 32 << 10;
/// Documents in one page of a list, as on AWS.
const PAGE_DOCUMENTS: usize = 100;

macro_rules! handlers {
    ($($name:ident = $verb:ident $setting:ty;)*) => {$(
        pub(super) async fn $name(call: Call) -> ApiResult<Reply> {
            $verb::<$setting>(call).await
        }
    )*};
}

handlers! {
    get_bucket_request_payment = get PutBucketRequestPayment;
    put_bucket_request_payment = put PutBucketRequestPayment;
    get_bucket_accelerate_configuration = get PutAccelerateConfiguration;
    put_bucket_accelerate_configuration = put PutAccelerateConfiguration;
    get_bucket_analytics_configuration = get PutAnalyticsConfiguration;
    put_bucket_analytics_configuration = put PutAnalyticsConfiguration;
    list_bucket_analytics_configurations = list PutAnalyticsConfiguration;
    delete_bucket_analytics_configuration = delete PutAnalyticsConfiguration;
    get_bucket_metrics_configuration = get PutMetricsConfiguration;
    put_bucket_metrics_configuration = put PutMetricsConfiguration;
    list_bucket_metrics_configurations = list PutMetricsConfiguration;
    delete_bucket_metrics_configuration = delete PutMetricsConfiguration;
    get_bucket_intelligent_tiering_configuration = get PutIntelligentTieringConfiguration;
    put_bucket_intelligent_tiering_configuration = put PutIntelligentTieringConfiguration;
    list_bucket_intelligent_tiering_configurations = list PutIntelligentTieringConfiguration;
    delete_bucket_intelligent_tiering_configuration = delete PutIntelligentTieringConfiguration;
}

async fn put<S: SettingForm>(mut call: Call) -> ApiResult<Reply> {
    let proof = call.may_bucket::<S>().await?;
    let document = strict_document::read(&mut call, S::SHAPE.name, DOCUMENT_MAX_BYTES).await?;
    S::SHAPE.check(&document).map_err(|_| Code::MalformedXml)?;
    S::check(call.bucket()?.as_str(), &document)?;
    let id = id_of::<S>(&call);
    if S::LIST.is_some() {
        stored::check_id(id)?;
        if document.only("Id") != Ok(Some(id)) {
            let message = "The id in the query differs from the Id in the document.";
            return Err(ApiError::argument("id", id, message));
        }
    }
    let mut xml = Writer::new();
    xml.open(S::SHAPE.name);
    copy_children(&mut xml, &document);
    xml.close(S::SHAPE.name);
    let text = String::from_utf8(xml.finish()).map_err(|_| Code::MalformedXml)?;
    call.engine().store_document(proof, id, Some(&text)).await.map_err(stored::error)?;
    Ok(Reply::empty(StatusCode::OK))
}

async fn delete<S: SettingForm>(call: Call) -> ApiResult<Reply> {
    let proof = call.may_bucket::<S>().await?;
    call.engine().store_document(proof, id_of::<S>(&call), None).await.map_err(stored::error)?;
    Ok(Reply::empty(StatusCode::NO_CONTENT))
}

async fn get<S: SettingForm>(call: Call) -> ApiResult<Reply> {
    let (documents, root) = (documents::<S>(&call).await?, S::SHAPE.name);
    let mut xml = Writer::new();
    xml.open_root(root);
    match (documents.get(id_of::<S>(&call)), S::UNSET) {
        (Some(text), _) => copy_stored(&mut xml, root, text)?,
        (None, Some(unset)) => xml.markup(unset),
        (None, None) => {
            let missing = ApiError::new(Code::NoSuchConfiguration);
            return Err(missing.detail("BucketName", call.bucket()?.as_str()));
        }
    }
    xml.close(root);
    Ok(Reply::xml(xml.finish()))
}

/// A continuation token is the id of the page's first document.
async fn list<S: SettingForm>(call: Call) -> ApiResult<Reply> {
    let (documents, name) = (documents::<S>(&call).await?, S::SHAPE.name);
    let (root, token) = (S::LIST.unwrap_or(name), call.query.get("continuation-token"));
    let mut rest = documents.iter().skip_while(|(id, _)| Some(id.as_str()) < token);
    let mut xml = Writer::new();
    xml.open_root(root);
    for (_, text) in rest.by_ref().take(PAGE_DOCUMENTS) {
        xml.open(name);
        copy_stored(&mut xml, name, text)?;
        xml.close(name);
    }
    let next = rest.next().map(|(id, _)| id.as_str());
    xml.flag("IsTruncated", next.is_some());
    xml.optional("ContinuationToken", token);
    xml.optional("NextContinuationToken", next);
    xml.close(root);
    Ok(Reply::xml(xml.finish()))
}

fn id_of<S: SettingForm>(call: &Call) -> &str {
    S::LIST.and(call.query.get("id")).unwrap_or_default()
}

async fn documents<S: SettingForm>(call: &Call) -> ApiResult<BTreeMap<String, String>> {
    let proof = call.may_bucket::<S::Read>().await?;
    call.engine().stored_documents::<S>(proof).await.map_err(mapping::failure)
}

fn copy_stored(xml: &mut Writer, root: &str, text: &str) -> ApiResult<()> {
    let document = Element::parse(text.as_bytes(), root).map_err(|_| Code::InternalError)?;
    copy_children(xml, &document);
    Ok(())
}
