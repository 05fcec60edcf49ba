//! What clients may be told: a bucket with versions of objects and one upload, changed by one operation after the other. A
//! history of concurrent operations is right if some order of them, none against the clock, tells the same.

use std::collections::BTreeMap;

use objects::Versioning;

use crate::bodies::Content;

/// The name of an object.
pub type Name = &'static str;
/// The object that the upload makes.
pub const MADE: Name = "made";

/// A version of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Label {
    Null,
    /// The versions with ids are numbered from 0, in the order in which a scene's set-up makes them.
    Nth(usize),
}

/// What a client asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    Put(Name, Content),
    /// Only if there is none.
    PutNew(Name, Content),
    Delete(Name),
    /// From, to.
    Copy(Name, Name),
    Get(Name),
    DeleteBucket,
    Part(u16, Content),
    Complete(&'static [(u16, Content)]),
    Abort,
    /// What DeleteBucket does to uploads, whatever comes of it, while there is no object.
    GiveUploadsUp,
    SetVersioning(Versioning),
    EnableLock,
    GetVersion(Name, Label),
    DeleteVersion(Name, Label),
    /// From, its version, to.
    CopyVersion(Name, Label, Name),
    /// Puts a legal hold on the current version, or on the one that it names.
    Hold(Name, Option<Label>),
}

/// What a client hears.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Told {
    Done,
    Deleted(bool),
    Read(Vec<u8>),
    NoSuchKey,
    NoSuchBucket,
    NotEmpty,
    NoSuchUpload,
    InvalidPart,
    Precondition,
    /// The delete added a marker.
    Marked,
    /// Object lock refuses.
    Locked,
    /// Certainly nothing happened.
    Refused,
    /// It may have happened.
    Unknown,
}

/// The body of a version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    parts: Vec<Content>,
    /// Whether completing the upload again is answered with it.
    uploaded: bool,
}

impl Object {
    fn plain(content: Content) -> Self {
        Self { parts: vec![content], uploaded: false }
    }

    fn bytes(&self) -> Vec<u8> {
        self.parts.iter().map(|part| part.bytes()).collect::<Vec<_>>().concat()
    }
}

/// An object or a delete marker.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Version {
    label: Label,
    object: Option<Object>,
    is_held: bool,
}

/// A version as it was found; a marker has no bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeenVersion {
    pub is_null: bool,
    pub is_held: bool,
    pub bytes: Option<Vec<u8>>,
}

/// All that clients can see.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct State {
    pub bucket: bool,
    pub versioning: Versioning,
    has_lock: bool,
    /// The newest first, and never empty.
    versions: BTreeMap<Name, Vec<Version>>,
    next_label: usize,
    pub upload: Option<BTreeMap<u16, Content>>,
}

/// The same as it was found: bytes, and lengths and ETags of parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seen {
    pub bucket: bool,
    pub objects: BTreeMap<Name, Vec<u8>>,
    pub versions: BTreeMap<Name, Vec<SeenVersion>>,
    pub upload: Option<BTreeMap<u16, (u64, String)>>,
}

impl State {
    /// An empty bucket and an upload.
    pub fn new() -> Self {
        Self {
            bucket: true,
            versioning: Versioning::Off,
            has_lock: false,
            versions: BTreeMap::new(),
            next_label: 0,
            upload: Some(BTreeMap::new()),
        }
    }

    pub fn seen(&self) -> Seen {
        let part =
            |(number, content): (&u16, &Content)| (*number, (content.len as u64, content.etag()));
        let version = |version: &Version| SeenVersion {
            is_null: version.label == Label::Null,
            is_held: version.is_held,
            bytes: version.object.as_ref().map(Object::bytes),
        };
        let current = |name: &Name| Some((*name, self.object(name, None)?.bytes()));
        Seen {
            bucket: self.bucket,
            objects: self.versions.keys().filter_map(current).collect(),
            versions: self
                .versions
                .iter()
                .map(|(name, all)| (*name, all.iter().map(version).collect()))
                .collect(),
            upload: self.upload.as_ref().map(|parts| parts.iter().map(part).collect()),
        }
    }

    /// Does one operation.
    pub fn apply(&mut self, op: &Op) -> Told {
        if !self.bucket {
            return match op {
                Op::Part(..) | Op::Complete(_) | Op::Abort => Told::NoSuchUpload,
                _ => Told::NoSuchBucket,
            };
        }
        match *op {
            Op::PutNew(name, _) if self.object(name, None).is_some() => Told::Precondition,
            Op::Put(name, content) | Op::PutNew(name, content) => {
                self.push(name, Some(Object::plain(content)))
            }
            Op::Delete(name) if self.versioning == Versioning::Off => {
                self.remove(name, Label::Null)
            }
            Op::Delete(name) => self.push(name, None),
            Op::DeleteVersion(name, label) => self.remove(name, label),
            Op::Copy(from, to) => self.copy(from, None, to),
            Op::CopyVersion(from, label, to) => self.copy(from, Some(label), to),
            Op::Get(name) => self.read(name, None),
            Op::GetVersion(name, label) => self.read(name, Some(label)),
            Op::Hold(name, label) => self.hold(name, label),
            Op::SetVersioning(Versioning::Suspended) if self.has_lock => Told::Locked,
            Op::SetVersioning(versioning) => {
                self.versioning = versioning;
                Told::Done
            }
            Op::EnableLock if self.versioning != Versioning::Enabled => Told::Locked,
            Op::EnableLock => {
                self.has_lock = true;
                Told::Done
            }
            Op::DeleteBucket if !self.versions.is_empty() => Told::NotEmpty,
            Op::DeleteBucket => {
                (self.bucket, self.upload) = (false, None);
                Told::Done
            }
            Op::GiveUploadsUp => {
                if self.versions.is_empty() {
                    self.upload = None;
                }
                Told::Done
            }
            Op::Part(number, content) => match &mut self.upload {
                Some(parts) => {
                    parts.insert(number, content);
                    Told::Done
                }
                None => Told::NoSuchUpload,
            },
            Op::Complete(listed) => self.complete(listed),
            Op::Abort => match self.upload.take() {
                Some(_) => Told::Done,
                None => Told::NoSuchUpload,
            },
        }
    }

    /// The object with this label, or the current one.
    fn object(&self, name: Name, label: Option<Label>) -> Option<&Object> {
        let is_it = |version: &&Version| label.is_none_or(|label| label == version.label);
        self.versions.get(name)?.iter().find(is_it)?.object.as_ref()
    }

    fn read(&self, name: Name, label: Option<Label>) -> Told {
        self.object(name, label).map_or(Told::NoSuchKey, |object| Told::Read(object.bytes()))
    }

    /// Adds an object, or a delete marker for `None`.
    fn push(&mut self, name: Name, object: Option<Object>) -> Told {
        let told = if object.is_some() { Told::Done } else { Told::Marked };
        let mut label = Label::Null;
        if self.versioning == Versioning::Enabled {
            label = Label::Nth(self.next_label);
            self.next_label += 1;
        }
        let versions = self.versions.entry(name).or_default();
        versions.retain(|version| version.label != label);
        versions.insert(0, Version { label, object, is_held: false });
        told
    }

    fn remove(&mut self, name: Name, label: Label) -> Told {
        let Some(versions) = self.versions.get_mut(name) else { return Told::Deleted(false) };
        match versions.iter().position(|version| version.label == label) {
            None => Told::Deleted(false),
            Some(at) if versions[at].is_held => Told::Locked,
            Some(at) => {
                versions.remove(at);
                self.versions.retain(|_, versions| !versions.is_empty());
                Told::Deleted(true)
            }
        }
    }

    fn copy(&mut self, from: Name, label: Option<Label>, to: Name) -> Told {
        match self.object(from, label).cloned() {
            Some(object) => self.push(to, Some(Object { uploaded: false, ..object })),
            None => Told::NoSuchKey,
        }
    }

    fn hold(&mut self, name: Name, label: Option<Label>) -> Told {
        if !self.has_lock {
            return Told::Locked;
        }
        let mut versions = self.versions.get_mut(name).into_iter().flatten();
        match versions.find(|version| label.is_none_or(|label| label == version.label)) {
            Some(Version { object: Some(_), is_held, .. }) => {
                *is_held = true;
                Told::Done
            }
            _ => Told::NoSuchKey,
        }
    }

    fn complete(&mut self, listed: &[(u16, Content)]) -> Told {
        let contents: Vec<Content> = listed.iter().map(|(_, content)| *content).collect();
        match &self.upload {
            Some(parts) => {
                if listed.iter().any(|(number, content)| parts.get(number) != Some(content)) {
                    return Told::InvalidPart;
                }
                self.upload = None;
                self.push(MADE, Some(Object { parts: contents, uploaded: true }))
            }
            None => {
                let same = |object: &Object| object.uploaded && object.parts == contents;
                let made = self.object(MADE, None).is_some_and(same);
                if made { Told::Done } else { Told::NoSuchUpload }
            }
        }
    }
}

/// One operation of a history.
#[derive(Clone, Debug)]
pub struct Event {
    pub op: Op,
    pub told: Told,
    /// Moments of the schedule, both included.
    pub began: usize,
    pub ended: usize,
}

/// Whether some order of `events`, from `start`, tells every client what it was told, and ends as was seen.
pub fn explains(start: &State, events: &[Event], end: &Seen) -> bool {
    let mut left: Vec<(Event, bool)> = Vec::new();
    for event in events {
        match event.told {
            Told::Refused => continue,
            Told::Unknown => left.push((event.clone(), true)),
            _ => left.push((event.clone(), false)),
        }
        if event.op == Op::DeleteBucket {
            left.push((Event { op: Op::GiveUploadsUp, told: Told::Unknown, ..*event }, true));
        }
    }
    search(start, &left, end)
}

fn search(state: &State, left: &[(Event, bool)], end: &Seen) -> bool {
    if left.iter().all(|(_, optional)| *optional) && state.seen() == *end {
        return true;
    }
    // Nobody goes before one who had ended when they began.
    let first_end = left.iter().filter(|(_, optional)| !optional).map(|(event, _)| event.ended);
    let first_end = first_end.min().unwrap_or(usize::MAX);
    (0..left.len()).any(|at| {
        let (event, optional) = &left[at];
        if event.began > first_end {
            return false;
        }
        let mut next = state.clone();
        let told = next.apply(&event.op);
        let rest: Vec<_> = [&left[..at], &left[at + 1..]].concat();
        (*optional || told == event.told) && search(&next, &rest, end)
    })
}
