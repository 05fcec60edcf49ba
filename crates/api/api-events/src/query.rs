//! The query protocol: a form becomes the input of the JSON protocol, and its output becomes XML.

use std::collections::BTreeMap;

use front::signature::Service;
use serde_json::{Map, Value, json};
use xml::EscapeStyle;

use crate::error::ApiResult;

pub(crate) fn input(query: &[u8], form: &[u8]) -> Value {
    let mut input = Map::new();
    // The fields of each member of each list, by the list's name and the member's position.
    let mut members: BTreeMap<(String, u32), Map<String, Value>> = BTreeMap::new();
    for (name, value) in form_urlencoded::parse(query).chain(form_urlencoded::parse(form)) {
        let name = name.replace(".entry.", ".").replace(".member.", ".");
        let (mut parts, value) = (name.splitn(3, '.'), Value::from(value));
        let first = parts.next().unwrap_or_default().to_owned();
        match parts.next().map(|position| position.parse().unwrap_or_default()) {
            None => input.insert(first, value),
            Some(at) => members
                .entry((first, at))
                .or_default()
                .insert(parts.next().unwrap_or_default().to_owned(), value),
        };
    }
    let (mut attributes, mut names, mut entries) = (Map::new(), Vec::new(), Vec::new());
    for ((list, _), mut member) in members {
        let mut field = |one: &str, other: &str| {
            member.remove(one).or_else(|| member.remove(other)).unwrap_or_default()
        };
        match list.as_str() {
            "Attribute" | "Attributes" => {
                let name = field("Name", "key").as_str().unwrap_or_default().to_owned();
                attributes.insert(name, field("Value", "value"));
            }
            "AttributeName" | "MessageSystemAttributeName" => names.push(field("", "")),
            "Tag" | "Tags" => drop(input.insert("tags".to_owned(), json!([member]))),
            list if list.ends_with("RequestEntry") => entries.push(Value::Object(member)),
            _ => {}
        }
    }
    names.extend(input.remove("AttributeName"));
    let lists = [
        ("Attributes", attributes.into()),
        ("AttributeNames", names.into()),
        ("Entries", entries.into()),
    ];
    input.extend(lists.map(|(name, list): (_, Value)| (name.to_owned(), list)));
    input.into()
}

pub(crate) fn reply(
    service: Service,
    answer: &ApiResult<(&'static str, Value)>,
    request: &str,
) -> String {
    let (operation, body) = match answer {
        Ok((operation, output)) => {
            let body = json!({ format!("{operation}Result"): output, "ResponseMetadata": { "RequestId": request } });
            (*operation, body)
        }
        Err(error) => {
            let error =
                json!({ "Type": error.fault(), "Code": error.code, "Message": error.message });
            ("Error", json!({ "Error": error, "RequestId": request }))
        }
    };
    let namespace = match service {
        Service::SQS => "http://queue.amazonaws.com/doc/2012-11-05/",
        _ => "http://sns.amazonaws.com/doc/2010-03-31/",
    };
    let content = XmlForm { is_flat: service == Service::SQS, operation }.content(&body);
    format!(
        "<?xml version=\"1.0\"?><{operation}Response xmlns=\"{namespace}\">{content}</{operation}Response>"
    )
}

struct XmlForm<'a> {
    /// SQS repeats the elements of a list or a map without one around them.
    is_flat: bool,
    operation: &'a str,
}

impl XmlForm<'_> {
    fn content(&self, value: &Value) -> String {
        match value {
            Value::Object(fields) => {
                fields.iter().map(|(name, value)| self.field(name, value)).collect()
            }
            Value::String(text) => EscapeStyle::Entities.escape(text),
            other => other.to_string(),
        }
    }

    fn element(&self, name: &str, value: &Value) -> String {
        format!("<{name}>{}</{name}>", self.content(value))
    }

    fn field(&self, name: &str, value: &Value) -> String {
        let (member, members): (String, Vec<Value>) = match (value, self.is_flat) {
            (Value::Object(map), true) if name == "Attributes" => (
                "Attribute".into(),
                map.iter().map(|(key, it)| json!({ "Name": key, "Value": it })).collect(),
            ),
            (Value::Object(map), false) if name == "Attributes" => (
                "entry".into(),
                map.iter().map(|(key, it)| json!({ "key": key, "value": it })).collect(),
            ),
            (Value::Array(list), true) if name == "Successful" => {
                (format!("{}ResultEntry", self.operation), list.clone())
            }
            (Value::Array(list), true) if name == "Failed" => {
                ("BatchResultErrorEntry".into(), list.clone())
            }
            (Value::Array(list), true) => (name.trim_end_matches('s').into(), list.clone()),
            (Value::Array(list), false) => ("member".into(), list.clone()),
            _ => return self.element(name, value),
        };
        let members: String = members.iter().map(|value| self.element(&member, value)).collect();
        if self.is_flat { members } else { format!("<{name}>{members}</{name}>") }
    }
}
