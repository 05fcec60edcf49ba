//! The query protocol: a form becomes the input of the JSON protocol, and its output becomes XML.

use std::collections::BTreeMap;

use front::signature::Service;
use serde_json::{Map, Value, json};
use xml::EscapeStyle;

use crate::error::{ApiError, ApiResult, NO_OPERATION, NO_QUEUE};

/// A batch of ten messages with ten attributes each has about 400.
const FIELDS_MAX: usize = 1024;
/// The longest name is `SendMessageBatchRequestEntry.1.MessageAttribute.1.Value.StringListValue.1`.
const NAME_PARTS_MAX: usize = 8;

/// The fields of a form whose names have a common beginning, by the next part of their names.
#[derive(Default)]
struct FormNode {
    text: Option<String>,
    children: BTreeMap<String, FormNode>,
}

pub(crate) fn input(query: &[u8], form: &[u8]) -> ApiResult<Value> {
    // The parser would replace such bytes, and so change a message.
    if [query, form].iter().any(|it| percent_encoding::percent_decode(it).decode_utf8().is_err()) {
        return Err(ApiError::new("InvalidMessageContents", "The form is not UTF-8."));
    }
    let mut root = FormNode::default();
    let fields = form_urlencoded::parse(query).chain(form_urlencoded::parse(form));
    for (index, (name, value)) in fields.enumerate() {
        if index >= FIELDS_MAX {
            return Err(ApiError::invalid(format!("A form has at most {FIELDS_MAX} fields.")));
        }
        let parts = name.splitn(NAME_PARTS_MAX, '.').filter(|it| !["entry", "member"].contains(it));
        let node = parts.fold(&mut root, |node, it| node.children.entry(it.into()).or_default());
        node.text = Some(value.into_owned());
    }
    Ok(structure(root.children)?.into())
}

/// A form names a list or a map by its member, and JSON by a plural.
fn structure(fields: BTreeMap<String, FormNode>) -> ApiResult<Map<String, Value>> {
    let mut members = Map::new();
    for (name, node) in fields {
        match name.as_str() {
            "Attributes" | "Tags" | "MessageAttributes" | "MessageSystemAttributes" => {
                members.insert(name, node.into_map()?)
            }
            "Attribute" | "Tag" | "MessageAttribute" | "MessageSystemAttribute" => {
                members.insert(name + "s", node.into_map()?)
            }
            // SDKs send an empty list as its plural, without a value.
            "AttributeNames"
            | "MessageAttributeNames"
            | "MessageSystemAttributeNames"
            | "TagKeys"
            | "AWSAccountIds"
            | "Actions"
            | "Entries"
            | "StringListValues"
            | "BinaryListValues" => members.insert(name, node.into_list()?),
            "ActionName" => members.insert("Actions".to_owned(), node.into_list()?),
            "AttributeName"
            | "MessageAttributeName"
            | "MessageSystemAttributeName"
            | "TagKey"
            | "AWSAccountId"
            | "StringListValue"
            | "BinaryListValue" => members.insert(name + "s", node.into_list()?),
            _ if name.ends_with("RequestEntry") => {
                members.insert("Entries".to_owned(), node.into_list()?)
            }
            _ => members.insert(name, node.into_value()?),
        };
    }
    Ok(members)
}

impl FormNode {
    fn into_value(self) -> ApiResult<Value> {
        match self.text {
            Some(text) => Ok(text.into()),
            None => structure(self.children).map(Value::Object),
        }
    }

    /// The members of a list or a map, by their positions. A single one needs no position.
    fn into_members(self) -> Vec<Self> {
        let mut numbered = BTreeMap::new();
        let mut single = Self { text: self.text.filter(|it| !it.is_empty()), ..Self::default() };
        for (part, child) in self.children {
            match part.parse::<u32>() {
                Ok(position) => numbered.insert(position, child),
                Err(_) => single.children.insert(part, child),
            };
        }
        let single = Some(single).filter(|it| it.text.is_some() || !it.children.is_empty());
        single.into_iter().chain(numbered.into_values()).collect()
    }

    fn into_list(self) -> ApiResult<Value> {
        self.into_members().into_iter().map(Self::into_value).collect()
    }

    fn into_map(self) -> ApiResult<Value> {
        let mut map = Map::new();
        for mut member in self.into_members() {
            let mut field =
                |names: &[&str]| names.iter().find_map(|it| member.children.remove(*it));
            let key = field(&["Name", "Key", "key"]).and_then(|key| key.text).unwrap_or_default();
            let value = field(&["Value", "value"]).map_or(Ok("".into()), Self::into_value)?;
            if map.insert(key, value).is_some() {
                return Err(ApiError::invalid("Two attributes or tags have the same name."));
            }
        }
        Ok(map.into())
    }
}

pub(crate) fn reply(
    service: Service,
    answer: &ApiResult<(&'static str, Value)>,
    request: &str,
) -> String {
    if answer.as_ref().is_err_and(|error| error.code == NO_OPERATION) {
        return format!("<{NO_OPERATION}/>");
    }
    let namespace = match service {
        Service::SQS => "http://queue.amazonaws.com/doc/2012-11-05/",
        _ => "http://sns.amazonaws.com/doc/2010-03-31/",
    };
    let operation = answer.as_ref().map_or("Error", |(operation, _)| operation);
    let start = format!("<?xml version=\"1.0\"?><{operation}Response xmlns=\"{namespace}\">");
    let mut xml = XmlForm { is_flat: service == Service::SQS, operation, text: start };
    match answer {
        Ok((_, output)) => {
            xml.element(&format!("{operation}Result"), output);
            xml.element("ResponseMetadata", &json!({ "RequestId": request }));
        }
        Err(error) => {
            let message = match error.code {
                NO_QUEUE => "The specified queue does not exist for this wsdl version.",
                _ => &error.message,
            };
            let mut fields =
                json!({ "Type": error.fault(), "Code": error.code, "Message": message });
            if service == Service::SQS {
                fields["Detail"] = json!({});
            }
            xml.element("Error", &fields);
            xml.element("RequestId", &request.into());
        }
    }
    xml.close(&format!("{operation}Response"));
    xml.text
}

struct XmlForm {
    /// SQS repeats the elements of a list or a map without one around them.
    is_flat: bool,
    operation: &'static str,
    text: String,
}

impl XmlForm {
    fn open(&mut self, name: &str) {
        self.text.extend(["<", name, ">"]);
    }

    fn close(&mut self, name: &str) {
        self.text.extend(["</", name, ">"]);
    }

    fn element(&mut self, name: &str, value: &Value) {
        if value.as_object().is_some_and(Map::is_empty) {
            return self.text.extend(["<", name, "/>"]);
        }
        self.open(name);
        match value {
            Value::Object(fields) => fields.iter().for_each(|(name, it)| self.field(name, it)),
            // This style keeps a carriage return, which a parser would otherwise turn into a line feed.
            Value::String(text) => EscapeStyle::Iam.append(&mut self.text, text),
            other => self.text.push_str(&other.to_string()),
        }
        self.close(name);
    }

    fn field(&mut self, name: &str, value: &Value) {
        let is_map = matches!(name, "Attributes" | "MessageAttributes" | "Tags");
        if !is_map && !value.is_array() {
            return self.element(name, value);
        }
        if !self.is_flat {
            self.open(name);
        }
        let member = match name {
            _ if !self.is_flat => if is_map { "entry" } else { "member" }.to_owned(),
            "Successful" | "Results" => format!("{}ResultEntry", self.operation),
            "Failed" => "BatchResultErrorEntry".to_owned(),
            "queueUrls" => "QueueUrl".to_owned(),
            _ => name.trim_end_matches('s').to_owned(),
        };
        for item in value.as_array().into_iter().flatten() {
            self.element(&member, item);
        }
        let [key_name, value_name] = match name {
            _ if !self.is_flat => ["key", "value"],
            "Tags" => ["Key", "Value"],
            _ => ["Name", "Value"],
        };
        for (key, item) in value.as_object().into_iter().flatten() {
            self.open(&member);
            self.element(key_name, &key.as_str().into());
            self.element(value_name, item);
            self.close(&member);
        }
        if !self.is_flat {
            self.close(name);
        }
    }
}
