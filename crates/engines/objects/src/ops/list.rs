//! Listings of objects: an ordered walk over one snapshot, which leaps over each common prefix instead of
//! scanning it. Memory is one page.

use std::borrow::Cow;

use kv::{KeyRange, ReadFloor, Reader, Step};
use object_records::object::{self, Object, Summary};
use object_records::{Home, Record as _, Undecodable, bucket};
use tenancy::Authorized;
use tenancy::action::ListBucket;
use tracing::Instrument as _;
use types::limits;

use crate::engine::Engine;
use crate::error::Failure;
use crate::metadata::bucket_settings::BucketState;
use crate::metadata::spans;
use crate::model::{ListPage, ListRequest, ListedDetails, ListedObject};

impl Engine {
    /// A page of a bucket's objects.
    ///
    /// # Errors
    /// [`Failure`].
    #[runtime::boxed]
    pub async fn list_objects(
        &self,
        proof: Authorized<ListBucket>,
        request: ListRequest,
    ) -> Result<ListPage, Failure> {
        let floor = proof.read_floor();
        let home = Home::of(proof.into_resource().id);
        let mut walk = Walk::new(&request.prefix, request.delimiter.as_deref(), request.max);
        let range = walk.first(request.after.as_deref()).and_then(|first| {
            // Only now: `first` refuses a prefix that is too long for a key.
            let all = object::range(home, &request.prefix);
            match first {
                Begin::At => Some(all),
                Begin::Behind(text) => {
                    all.starting_at(object::raw_key(home, cut(text)).successor())
                }
                Begin::BehindAll(prefix) => {
                    all.starting_at(object::range(home, prefix).end().clone())
                }
            }
        });
        let objects = match request.has_details {
            true => {
                let page: Vec<DetailedObject> =
                    Box::pin(self.visit_page(home, floor, range, &mut walk)).await?;
                page.into_iter().map(|it| it.0).collect()
            }
            false => self.visit_page(home, floor, range, &mut walk).await?,
        };
        Ok(ListPage { objects, next: walk.next(), prefixes: walk.prefixes })
    }

    /// Reads the entries of one page from `range`, in one snapshot; `walk` collects the common prefixes. Without a range it
    /// only checks that the bucket exists.
    pub(crate) async fn visit_page<T: Listable>(
        &self,
        home: Home,
        floor: ReadFloor,
        range: Option<KeyRange>,
        walk: &mut Walk<'_>,
    ) -> Result<Vec<T>, Failure> {
        let (start, range) = (&*walk, range.as_ref());
        let read = kv::read_snapshot_from(&*self.inner.kv, floor, |reader| async move {
            let mut walk = start.clone();
            read_entries(&*reader, home, range, &mut walk).await.map(|entries| (entries, walk))
        });
        let (entries, end) = read.await?;
        *walk = end;
        Ok(entries)
    }
}

async fn read_entries<T: Listable>(
    reader: &dyn Reader,
    home: Home,
    range: Option<&KeyRange>,
    walk: &mut Walk<'_>,
) -> Result<Vec<T>, Failure> {
    BucketState::from_look_up(home, reader.get(&bucket::key(home)).await?)?;
    let Some(range) = range else { return Ok(Vec::new()) };
    let (mut entries, mut damaged) = (Vec::new(), None);
    let mut take = |key: &[u8], value: &[u8]| {
        let (name, id) = T::parse_key(key)?;
        Ok(match walk.take(&name) {
            Taken::Full => Step::Stop,
            Taken::Prefix(prefix) => Step::SeekTo(T::range(home, &prefix).end().clone()),
            Taken::Entry => {
                entries.push(T::decode(name.into_owned(), id, value)?);
                Step::Next
            }
        })
    };
    let mut visit = |key: &[u8], value: &[u8], _| {
        take(key, value).unwrap_or_else(|error: Undecodable| {
            damaged = Some(error);
            Step::Stop
        })
    };
    reader.visit(range, &mut visit).instrument(spans::metadata_read()).await?;
    damaged.map_or(Ok(entries), |error| Err(error.into()))
}

/// An entry of a listing: an object or an upload.
pub(crate) trait Listable: Sized + Send {
    /// What tells entries with the same object key apart.
    type Id;

    /// The records whose object keys begin with `prefix`.
    fn range(home: Home, prefix: &str) -> KeyRange;

    /// The object key and the id in a record's key.
    fn parse_key(key: &[u8]) -> Result<(Cow<'_, str>, Self::Id), Undecodable>;

    fn decode(key: String, id: Self::Id, value: &[u8]) -> Result<Self, Undecodable>;
}

impl Listable for ListedObject {
    type Id = ();

    fn range(home: Home, prefix: &str) -> KeyRange {
        object::range(home, prefix)
    }

    fn parse_key(key: &[u8]) -> Result<(Cow<'_, str>, ()), Undecodable> {
        let text = key.get(object::KEY_HEAD_LEN..).and_then(|text| std::str::from_utf8(text).ok());
        Ok((text.ok_or(Undecodable("object"))?.into(), ()))
    }

    fn decode(key: String, (): (), value: &[u8]) -> Result<Self, Undecodable> {
        let Summary { len, etag, last_modified, checksum, class, restore, owner } =
            Summary::decode(value)?;
        Ok(Self {
            key,
            owner,
            len,
            etag: etag.to_text(),
            last_modified,
            checksum,
            class,
            restore,
            details: None,
        })
    }
}

/// An object with its details, which take the whole record.
pub(crate) struct DetailedObject(pub(crate) ListedObject);

impl Listable for DetailedObject {
    type Id = ();

    fn range(home: Home, prefix: &str) -> KeyRange {
        ListedObject::range(home, prefix)
    }

    fn parse_key(key: &[u8]) -> Result<(Cow<'_, str>, ()), Undecodable> {
        ListedObject::parse_key(key)
    }

    fn decode(key: String, (): (), value: &[u8]) -> Result<Self, Undecodable> {
        let Object { headers, tags, lock, .. } =
            Object::decode(&bytes::Bytes::copy_from_slice(value))?;
        let details = Some(Box::new(ListedDetails { headers, tags, lock }));
        Ok(Self(ListedObject { details, ..ListedObject::decode(key, (), value)? }))
    }
}

/// An `after` longer than any key compares with every key as its front does.
pub(crate) fn cut(text: &str) -> &[u8] {
    text.as_bytes().get(..limits::OBJECT_KEY_MAX_BYTES).unwrap_or(text.as_bytes())
}

/// The rules of a page, whatever is listed: which keys are rolled up, where a page begins, when it is full. Pure.
#[derive(Clone)]
pub(crate) struct Walk<'a> {
    pub(crate) prefix: &'a str,
    delimiter: Option<&'a str>,
    pub(crate) max: usize,
    count: usize,
    more: bool,
    last: Option<String>,
    pub(crate) prefixes: Vec<String>,
}

/// Where a page begins.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Begin<'a> {
    /// At the first key.
    At,
    /// Behind this key.
    Behind(&'a str),
    /// Behind all keys that begin with this.
    BehindAll(&'a str),
}

/// What became of a key.
#[derive(Debug, PartialEq, Eq)]
enum Taken {
    /// It is on the page.
    Entry,
    /// This common prefix is on the page: go on behind all keys that begin with it.
    Prefix(String),
    /// The page was full before it.
    Full,
}

impl<'a> Walk<'a> {
    pub(crate) fn new(prefix: &'a str, delimiter: Option<&'a str>, max: usize) -> Self {
        let (delimiter, max) =
            (delimiter.filter(|d| !d.is_empty()), max.min(limits::LIST_PAGE_MAX_KEYS));
        Self { prefix, delimiter, max, count: 0, more: false, last: None, prefixes: Vec::new() }
    }

    /// Where to begin; `None` when the page is certain to be empty.
    pub(crate) fn first<'b>(&self, after: Option<&'b str>) -> Option<Begin<'b>> {
        if self.max == 0 || self.prefix.len() > limits::OBJECT_KEY_MAX_BYTES {
            return None;
        }
        let Some(after) = after else { return Some(Begin::At) };
        Some(match self.common_prefix(after) {
            // A common prefix is not behind a text that it is the front of.
            Some(common) if common.len() <= limits::OBJECT_KEY_MAX_BYTES => {
                Begin::BehindAll(common)
            }
            _ => Begin::Behind(after),
        })
    }

    /// The common prefix that a key is rolled up to, if it is.
    pub(crate) fn common_prefix<'b>(&self, key: &'b str) -> Option<&'b str> {
        let delimiter = self.delimiter?;
        let rest = key.strip_prefix(self.prefix)?;
        let end = self.prefix.len() + rest.find(delimiter)? + delimiter.len();
        key.get(..end)
    }

    /// Takes the next key.
    fn take(&mut self, key: &str) -> Taken {
        if self.count == self.max {
            self.more = true;
            return Taken::Full;
        }
        self.count += 1;
        let common = self.common_prefix(key).map(str::to_owned);
        if self.count == self.max {
            self.last = Some(common.as_deref().unwrap_or(key).to_owned());
        }
        match common {
            Some(common) => {
                self.prefixes.push(common.clone());
                Taken::Prefix(common)
            }
            None => Taken::Entry,
        }
    }

    /// Where the next page begins, if there is one.
    pub(crate) fn next(&mut self) -> Option<String> {
        self.last.take().filter(|_| self.more)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_begins_behind_a_common_prefix_it_would_repeat() {
        let walk = Walk::new("p/", Some("/"), 5);
        assert_eq!(walk.first(None), Some(Begin::At));
        assert_eq!(walk.first(Some("p/a")), Some(Begin::Behind("p/a")));
        assert_eq!(walk.first(Some("p/a/")), Some(Begin::BehindAll("p/a/")));
        assert_eq!(walk.first(Some("p/a/b/c")), Some(Begin::BehindAll("p/a/")));
        assert_eq!(walk.first(Some("o/a/")), Some(Begin::Behind("o/a/")));
        assert_eq!(Walk::new("", Some("/"), 0).first(None), None);
        assert_eq!(Walk::new("", Some(""), 1).first(Some("a/b")), Some(Begin::Behind("a/b")));
    }

    #[test]
    fn overlong_texts_are_cut() {
        let text = format!("{}é{}", "a".repeat(1023), "b".repeat(5000));
        assert_eq!(cut(&text), &text.as_bytes()[..1024]);
        assert_eq!(cut("a"), b"a");
        let walk = Walk::new("", Some("é"), 5);
        assert_eq!(walk.first(Some(&text)), Some(Begin::Behind(&text)));
    }
}
