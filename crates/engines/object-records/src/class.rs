//! A storage class, as an operator has set it. Its record stays when it is removed, because objects of it may be left.
//!
//! Key: `/classes/{name}`, a control record with a JSON value, because people read it.

use bytes::Bytes;
use erasure::Geometry;
use kv::{Key, KeyRange, control};
use placement::DriveTier;
use serde::{Deserialize, Serialize};
use types::StorageClass;

use super::codec::{Record, Undecodable, to_json};

/// A class.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Class {
    /// What it asks for. `None`: it was removed; `STANDARD` then follows the number of drives, as it does without a record.
    pub geometry: Option<Geometry>,
    /// Every geometry that it has ever asked for: objects keep theirs.
    pub geometries: Vec<Geometry>,
    /// The tier that an operator chose; `None` follows the class's name.
    pub tier: Option<DriveTier>,
    /// Whether its objects need a restore. Fixed with the record's first write, so that objects from before format 2 stay readable.
    pub is_archive: bool,
}

const CLASSES: &str = "/classes/";

/// The record's key.
#[allow(clippy::expect_used, reason = "a short path that begins with a slash is a control key")]
pub fn key(name: &StorageClass) -> Key {
    control::CLASS.key(&[name]).expect("a control key")
}

/// The records of all classes.
#[allow(clippy::expect_used, reason = "a short path that begins with a slash is a control key")]
pub fn range() -> KeyRange {
    KeyRange::prefix(&Key::control(CLASSES).expect("a control key"))
}

/// Which class a key is of.
pub fn parse_key(key: &[u8]) -> Option<StorageClass> {
    StorageClass::new(std::str::from_utf8(key).ok()?.strip_prefix(CLASSES)?).ok()
}

/// The name of a class inside messages: empty for `STANDARD`, which takes no room.
pub(crate) fn to_text(name: &StorageClass) -> String {
    if *name == StorageClass::STANDARD { String::new() } else { name.as_str().to_owned() }
}

/// Undoes [`to_text`].
pub(crate) fn from_text(text: &str) -> Option<StorageClass> {
    if text.is_empty() { Some(StorageClass::STANDARD) } else { StorageClass::new(text).ok() }
}

#[derive(Serialize, Deserialize)]
struct Wire {
    v: u32,
    geometry: Option<String>,
    geometries: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tier: Option<DriveTier>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_archive: bool,
}

impl Record for Class {
    const NAME: &'static str = "storage class";

    fn encode(&self) -> Bytes {
        let wire = Wire {
            v: control::FORMAT_VERSION,
            geometry: self.geometry.map(|geometry| geometry.to_string()),
            geometries: self.geometries.iter().map(Geometry::to_string).collect(),
            tier: self.tier,
            is_archive: self.is_archive,
        };
        to_json(&wire)
    }

    fn decode(value: &[u8]) -> Result<Self, Undecodable> {
        let wrong = Undecodable(Self::NAME);
        let wire: Wire = control::parse(value).ok_or(wrong)?;
        let parse = |text: &String| text.parse().map_err(|_| wrong);
        Ok(Self {
            geometry: wire.geometry.as_ref().map(parse).transpose()?,
            geometries: wire.geometries.iter().map(parse).collect::<Result<_, _>>()?,
            tier: wire.tier,
            is_archive: wire.is_archive,
        })
    }
}

#[cfg(test)]
pub(crate) mod testing {
    use proptest::prelude::*;

    use super::*;

    pub(crate) fn names() -> impl Strategy<Value = StorageClass> {
        prop_oneof![Just("STANDARD".to_owned()), "[A-Z_-]{1,9}"]
            .prop_map(|name| StorageClass::new(&name).expect("a name"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_golden() {
        let geometry = |text: &str| text.parse::<Geometry>().expect("a geometry");
        let class = Class {
            geometry: Some(geometry("8+2")),
            geometries: vec![geometry("4+2"), geometry("8+2")],
            ..Class::default()
        };
        let removed = Class { geometry: None, ..class.clone() };
        let archive = Class { tier: Some(DriveTier::Warm), is_archive: true, ..Class::default() };
        for (class, text) in [
            (archive, r#"{"v":1,"geometry":null,"geometries":[],"tier":"warm","is_archive":true}"#),
            (class, r#"{"v":1,"geometry":"8+2","geometries":["4+2","8+2"]}"#),
            (removed, r#"{"v":1,"geometry":null,"geometries":["4+2","8+2"]}"#),
        ] {
            assert_eq!(class.encode(), text);
            assert_eq!(Class::decode(text.as_bytes()), Ok(class));
        }
        for bad in [r#"{"v":2,"geometry":null,"geometries":[]}"#, r#"{"v":1,"geometry":"8"}"#, ""] {
            assert_eq!(Class::decode(bad.as_bytes()), Err(Undecodable(Class::NAME)), "{bad}");
        }
        let name = StorageClass::new("COLD").expect("a name");
        assert_eq!(key(&name).as_bytes(), b"/classes/COLD");
        assert_eq!(parse_key(key(&name).as_bytes()), Some(name.clone()));
        assert!(range().contains(&key(&name)));
    }
}
