//! Lists the keys of a bucket in order, from the folders of all drives. It holds the names of one folder on each level.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use crate::drives::{MinioDrives, read_file};
use crate::meta::{self, MetaError};
use crate::quorum::{self, FoundVersion, SetView};

/// Stands for the slash that ends a key.
const FOLDER_KEY: &str = "__XLDIR__";
const META_MAX_BYTES: u64 = 256 << 20;

/// A key on the drives.
#[derive(Debug)]
pub struct FoundKey {
    /// The key, or the prefix of a folder that cannot be listed.
    pub key: String,
    /// Its versions, newest first, or the reason why none can be read.
    pub versions: Result<Vec<FoundVersion>, String>,
}

fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::IsADirectory)
}

impl MinioDrives {
    /// The folders in `path`, each with the drives that have it. A drive that fails is left out, unless all fail.
    pub(crate) fn folders(
        &self,
        path: &Path,
        drives: &[usize],
    ) -> io::Result<BTreeMap<String, Vec<usize>>> {
        let (mut names, mut failures) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
        for &index in drives {
            let drive = &self.drives[index];
            match self.disk.list(&drive.root.join(path)) {
                Err(error) if !is_absent(&error) => {
                    failures.entry(drive.set).or_insert(Some(error));
                }
                listed => {
                    failures.insert(drive.set, None);
                    let folders = listed.unwrap_or_default().into_iter().filter(|it| it.is_dir);
                    folders.for_each(|it| names.entry(it.name).or_default().push(index));
                }
            }
        }
        failures.into_values().flatten().next().map_or(Ok(names), Err)
    }

    /// Visits the keys that begin with `prefix`, which is empty or ends in a slash.
    pub fn walk(
        &self,
        bucket: &str,
        prefix: &str,
        visit: &mut dyn FnMut(FoundKey) -> ControlFlow<()>,
    ) {
        let drives = Vec::from_iter(0..self.drives.len());
        if let Some(path) = prefix.strip_suffix('/')
            && let Some(versions) =
                self.versions_at(&Path::new(bucket).join(format!("{path}{FOLDER_KEY}")), &drives)
            && visit(FoundKey { key: prefix.to_owned(), versions }).is_break()
        {
            return;
        }
        _ = self.walk_folder(&Path::new(bucket).join(prefix), prefix, &drives, visit);
    }

    fn walk_folder(
        &self,
        path: &Path,
        prefix: &str,
        drives: &[usize],
        visit: &mut dyn FnMut(FoundKey) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let names = match self.folders(path, drives) {
            Ok(names) => names,
            Err(error) => {
                return visit(FoundKey {
                    key: prefix.to_owned(),
                    versions: Err(format!("its folder cannot be listed: {error}")),
                });
            }
        };
        // A name is a key, and a folder of further keys. Other names may sort between the two.
        let mut steps = Vec::from_iter(names.keys().flat_map(|name| [(name, false), (name, true)]));
        fn spelled<'a>(&(name, descends): &(&'a String, bool)) -> impl Iterator<Item = u8> + 'a {
            let stem = name.strip_suffix(FOLDER_KEY).filter(|_| !descends);
            stem.unwrap_or(name).bytes().chain((descends || stem.is_some()).then_some(b'/'))
        }
        steps.sort_by(|a, b| spelled(a).cmp(spelled(b)).then(a.1.cmp(&b.1)));
        for step @ (name, descends) in steps {
            let (path, key) = (
                path.join(name),
                format!("{prefix}{}", String::from_utf8_lossy(&Vec::from_iter(spelled(&step)))),
            );
            if descends {
                self.walk_folder(&path, &key, &names[name], visit)?;
            } else if let Some(versions) = self.versions_at(&path, &names[name]) {
                visit(FoundKey { key, versions })?;
            }
        }
        ControlFlow::Continue(())
    }

    /// The versions in the directory `path` of these drives; `None` if it is no key.
    pub(crate) fn versions_at(
        &self,
        path: &Path,
        drives: &[usize],
    ) -> Option<Result<Vec<FoundVersion>, String>> {
        let view = |(set, &unknown): (usize, &usize)| SetView {
            records: Vec::new(),
            known: self.drives.iter().filter(|it| it.set == set).count(),
            unknown,
        };
        let (mut sets, mut problem) =
            (Vec::from_iter(self.missing.iter().enumerate().map(view)), None);
        for drive in drives.iter().map(|&index| &self.drives[index]) {
            let (dir, set): (PathBuf, _) = (drive.root.join(path), &mut sets[drive.set]);
            let parsed = match read_file(&*self.disk, &dir.join("xl.meta"), META_MAX_BYTES) {
                Ok(bytes) => meta::parse(&bytes).map_err(|error| error.to_string()),
                Err(error) if !is_absent(&error) => {
                    Err(format!("its xl.meta cannot be read: {error}"))
                }
                Err(_) if self.disk.exists(&dir.join("xl.json")).unwrap_or(false) => {
                    Err(MetaError::OtherFormat.to_string())
                }
                Err(_) => continue,
            };
            match parsed {
                Ok(records) => {
                    set.records.extend(records.into_iter().map(|record| (dir.clone(), record)))
                }
                Err(why) => {
                    (set.known, set.unknown, problem) = (set.known - 1, set.unknown + 1, Some(why))
                }
            }
        }
        let versions = quorum::decide(sets);
        if versions.is_empty() { problem.map(Err) } else { Some(Ok(versions)) }
    }
}
