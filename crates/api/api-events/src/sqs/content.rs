//! The body and the attributes of a message: their validation, their digests and their form in replies.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use events::{MessageAttribute, MessageContent};
use md5_lanes::Md5State;
use serde_json::{Value, json};

use crate::call::{entries, refuse_unbuilt, text};
use crate::error::{ApiError, ApiResult, clip};

pub(super) const TRACE_HEADER: &str = "AWSTraceHeader";
const TRACE_HEADER_MAX_BYTES: usize = 1024;
pub(super) const GROUP_ID: &str = "MessageGroupId";
const GROUP_ID_MAX_BYTES: usize = 128;
const ATTRIBUTES_MAX: usize = 10;
const NAME_MAX_BYTES: usize = 256;
const NUMBER_MAX_DIGITS: usize = 38;

/// Reads the content of a request, or of an entry of a batch.
pub(super) fn parse(entry: &Value, sender_id: &str) -> ApiResult<MessageContent> {
    let body = text(entry, "MessageBody")?;
    if body.is_empty() {
        return Err(ApiError::missing("MessageBody"));
    }
    require_xml_characters(body, "The body")
        .map_err(|error| ApiError::new("InvalidMessageContents", error.message))?;
    let mut attributes = Vec::new();
    for (name, value) in entries(&entry["MessageAttributes"], "MessageAttributes")? {
        require_name(name)?;
        attributes.push(parse_attribute(name, value)?);
    }
    if attributes.len() > ATTRIBUTES_MAX {
        return Err(ApiError::invalid(format!(
            "A message has at most {ATTRIBUTES_MAX} attributes."
        )));
    }
    attributes.sort_by(|one, other| one.name.cmp(&other.name));
    let trace_header = parse_trace_header(&entry["MessageSystemAttributes"])?;
    let sender_id = sender_id.to_owned();
    let group_id = parse_group_id(&entry[GROUP_ID])?;
    Ok(MessageContent { body: body.to_owned(), attributes, trace_header, sender_id, group_id })
}

fn parse_group_id(value: &Value) -> ApiResult<Option<String>> {
    if value.is_null() {
        return Ok(None);
    }
    let id = value.as_str().unwrap_or_default();
    if (1..=GROUP_ID_MAX_BYTES).contains(&id.len()) && id.bytes().all(|it| it.is_ascii_graphic()) {
        return Ok(Some(id.to_owned()));
    }
    let reason = format!(
        "{GROUP_ID} can only include alphanumeric and punctuation characters. 1 to {GROUP_ID_MAX_BYTES} in length"
    );
    Err(ApiError::invalid_member(GROUP_ID, id, &reason))
}

fn parse_trace_header(system_attributes: &Value) -> ApiResult<Option<String>> {
    let mut header = None;
    for (name, value) in entries(system_attributes, "MessageSystemAttributes")? {
        let MessageAttribute { data_type, value, .. } = parse_attribute(name, value)?;
        if name != TRACE_HEADER || data_type != "String" || value.len() > TRACE_HEADER_MAX_BYTES {
            return Err(ApiError::invalid(format!(
                "The only system attribute is {TRACE_HEADER}, a String of at most {TRACE_HEADER_MAX_BYTES} bytes."
            )));
        }
        header = String::from_utf8(value).ok();
    }
    Ok(header)
}

/// The query protocol could not return any other character.
fn require_xml_characters(text: &str, subject: &str) -> ApiResult<()> {
    let is_refused = |it: char| {
        (it < ' ' && !matches!(it, '\t' | '\n' | '\r')) || matches!(it, '\u{fffe}' | '\u{ffff}')
    };
    match text.chars().find(|it| is_refused(*it)) {
        None => Ok(()),
        Some(refused) => Err(ApiError::invalid(format!(
            "{subject} has the character #x{:X}, which XML forbids.",
            u32::from(refused)
        ))),
    }
}

fn require_name(name: &str) -> ApiResult<()> {
    let is_word = |word: &str| {
        !word.is_empty() && word.chars().all(|it| it.is_alphanumeric() || "_-".contains(it))
    };
    let is_reserved = name.split_once('.').is_some_and(|(first, _)| {
        first.eq_ignore_ascii_case("aws") || first.eq_ignore_ascii_case("amazon")
    });
    if name.len() <= NAME_MAX_BYTES && name.split('.').all(is_word) && !is_reserved {
        return Ok(());
    }
    Err(ApiError::invalid(format!(
        "The attribute name {} is invalid. It has up to {NAME_MAX_BYTES} letters, digits, _, - and single dots between \
         them, and begins with neither AWS. nor Amazon.",
        clip(name)
    )))
}

fn parse_attribute(name: &str, attribute: &Value) -> ApiResult<MessageAttribute> {
    for list in ["StringListValues", "BinaryListValues"] {
        refuse_unbuilt(list, &attribute[list])?;
    }
    let data_type = attribute["DataType"].as_str().unwrap_or_default();
    require_xml_characters(data_type, "An attribute's type")?;
    let field = |name: &str| attribute[name].as_str().filter(|text| !text.is_empty());
    let value = match (base_type(data_type), field("StringValue"), field("BinaryValue")) {
        _ if data_type.len() > NAME_MAX_BYTES => None,
        ("String", Some(text), None) => {
            require_xml_characters(text, "An attribute's value")?;
            Some(text.as_bytes().to_vec())
        }
        ("Number", Some(text), None) => is_number(text).then(|| text.as_bytes().to_vec()),
        ("Binary", None, Some(encoded)) => BASE64.decode(encoded).ok(),
        (base @ ("String" | "Number" | "Binary"), None, None) => {
            return Err(ApiError::invalid(format!(
                "Message (user) attribute '{}' must contain a non-empty value of type '{base}'.",
                clip(name)
            )));
        }
        _ => None,
    };
    let value = value.ok_or_else(|| {
        ApiError::invalid(format!(
            "The attribute {} needs the DataType String, Number or Binary, and one value of that type that is not empty.",
            clip(name)
        ))
    })?;
    Ok(MessageAttribute { name: name.to_owned(), data_type: data_type.to_owned(), value })
}

/// The type without the sender's own label.
fn base_type(data_type: &str) -> &str {
    data_type.split_once('.').map_or(data_type, |(base, _)| base)
}

fn is_binary(attribute: &MessageAttribute) -> bool {
    base_type(&attribute.data_type) == "Binary"
}

/// Whether SQS takes `text` as a number: 0, or up to 38 digits with a magnitude from 1e-128 to 1e126.
fn is_number(text: &str) -> bool {
    let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
    let digits: String = mantissa.chars().filter(char::is_ascii_digit).collect();
    let precision = digits.trim_matches('0').len();
    let is_in_range = |number: f64| match precision {
        0 => number == 0.0,
        _ => (1e-128..=1e126).contains(&number.abs()),
    };
    precision <= NUMBER_MAX_DIGITS && text.parse().is_ok_and(is_in_range)
}

pub(super) fn digest(bytes: &[u8]) -> String {
    types::hex::encode(&Md5State::digest(bytes))
}

/// The digest of attributes that are in the order of their names. SDKs compute the same and compare.
fn attributes_digest<'a>(attributes: impl IntoIterator<Item = &'a MessageAttribute>) -> String {
    fn append_with_length(out: &mut Vec<u8>, bytes: &[u8]) {
        out.extend_from_slice(&(bytes.len() as u32).to_be_bytes());
        out.extend_from_slice(bytes);
    }
    let mut encoded = Vec::new();
    for attribute in attributes {
        append_with_length(&mut encoded, attribute.name.as_bytes());
        append_with_length(&mut encoded, attribute.data_type.as_bytes());
        encoded.push(if is_binary(attribute) { 2 } else { 1 });
        append_with_length(&mut encoded, &attribute.value);
    }
    digest(&encoded)
}

/// The digests in the reply to the sender of a message.
pub(super) fn digests(content: &MessageContent) -> Value {
    let mut output = json!({ "MD5OfMessageBody": digest(content.body.as_bytes()) });
    if !content.attributes.is_empty() {
        output["MD5OfMessageAttributes"] = attributes_digest(&content.attributes).into();
    }
    if let Some(header) = &content.trace_header {
        let attribute = MessageAttribute {
            name: TRACE_HEADER.to_owned(),
            data_type: "String".to_owned(),
            value: header.as_bytes().to_vec(),
        };
        output["MD5OfMessageSystemAttributes"] = attributes_digest([&attribute]).into();
    }
    output
}

/// Adds the attributes that one of the `patterns` selects, and their digest, to a received message.
pub(super) fn add_selected(output: &mut Value, patterns: &[&str], all: &[MessageAttribute]) {
    let selects = |pattern: &str, name: &str| match pattern.strip_suffix(".*") {
        Some(prefix) => name.starts_with(prefix),
        None => pattern == name || pattern == "All" || pattern == "*",
    };
    let is_selected = |it: &&MessageAttribute| patterns.iter().any(|one| selects(one, &it.name));
    let selected = Vec::from_iter(all.iter().filter(is_selected));
    if selected.is_empty() {
        return;
    }
    for attribute in &selected {
        let MessageAttribute { name, data_type, value } = attribute;
        output["MessageAttributes"][name] = match is_binary(attribute) {
            true => json!({ "DataType": data_type, "BinaryValue": BASE64.encode(value) }),
            false => {
                json!({ "DataType": data_type, "StringValue": String::from_utf8_lossy(value) })
            }
        };
    }
    output["MD5OfMessageAttributes"] = attributes_digest(selected).into();
}
