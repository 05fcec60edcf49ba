//! Lists the keys of a bucket in order, from the folders of all drives. It holds the names of one folder on each level.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::ControlFlow;
use std::path::Path;

use crate::drives::{MinioDrives, read_file};
use crate::meta::{self, MetaError};
use crate::quorum::{self, FoundVersion, SetView};

/// Stands for the slash that ends a key.
const FOLDER_KEY: &str = "__XLDIR__";
const NAME_MAX_BYTES: usize = 255;
const META_MAX_BYTES: u64 = 256 << 20;

/// A step of a walk.
#[derive(Debug)]
pub enum FoundEntry {
    /// A key.
    Key(FoundKey),
    /// A folder that too few drives can list.
    Unlisted {
        /// Any key that begins with this may exist.
        prefix: String,
        /// The error of one drive.
        cause: io::Error,
    },
}

/// A key on the drives.
#[derive(Debug)]
pub struct FoundKey {
    /// The key.
    pub key: String,
    /// Its versions, newest first, or the reason why none can be read.
    pub versions: Result<Vec<FoundVersion>, String>,
}

fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::IsADirectory)
}

impl MinioDrives {
    /// The folders in `path`, each with the drives that may have it. Drives may fail while the others cover their set.
    pub(crate) fn folders(
        &self,
        path: &Path,
        drives: &[usize],
    ) -> io::Result<BTreeMap<String, Vec<usize>>> {
        let mut names = BTreeMap::<_, Vec<_>>::new();
        let mut failed = Vec::new();
        for &index in drives {
            let drive = &self.drives[index];
            match self.disk.list(&drive.root.join(path)) {
                Ok(entries) => {
                    // MinIO follows a link in the place of a bucket. A broken one is a bucket that cannot be listed.
                    let is_linked_bucket = |name: &str| {
                        path.as_os_str().is_empty()
                            && !self
                                .disk
                                .list(&drive.root.join(name))
                                .is_err_and(|it| it.kind() == ErrorKind::NotADirectory)
                    };
                    for entry in
                        entries.into_iter().filter(|it| it.is_dir || is_linked_bucket(&it.name))
                    {
                        names.entry(entry.name).or_default().push(index);
                    }
                }
                Err(error) if is_absent(&error) && !self.has_broken_link(&drive.root, path) => {}
                Err(error) => {
                    failed.push(index);
                    let others = self.whole_drives(drive.set).filter(|it| !failed.contains(it));
                    if !self.sets[drive.set].is_covered_by(others.count()) {
                        return Err(error);
                    }
                }
            }
        }
        // Otherwise a failed drive would vote against each version below.
        for holders in names.values_mut() {
            holders.extend_from_slice(&failed);
        }
        Ok(names)
    }

    /// Whether the bucket of `path` is a link to nothing, as to a disk that is not mounted.
    fn has_broken_link(&self, root: &Path, path: &Path) -> bool {
        let Some(bucket) = path.iter().next() else { return false };
        self.disk.list(&root.join(bucket)).is_err_and(|it| it.kind() == ErrorKind::NotFound)
            && self.disk.list(root).is_ok_and(|all| all.iter().any(|it| bucket == it.name.as_str()))
    }

    /// Looks up one key without a listing.
    pub fn find(&self, bucket: &str, key: &str) -> Option<FoundKey> {
        let name = match key.strip_suffix('/') {
            Some(stem) => format!("{bucket}/{stem}{FOLDER_KEY}"),
            None => format!("{bucket}/{key}"),
        };
        // MinIO stores no such key, and its path would lead to another one or off the drive.
        if name
            .split('/')
            .any(|part| matches!(part, "" | "." | "..") || part.len() > NAME_MAX_BYTES)
        {
            return None;
        }
        let versions = self.versions_at(Path::new(&name), &self.all_drives())?;
        Some(FoundKey { key: key.to_owned(), versions })
    }

    /// Visits the keys that begin with `prefix`, which is empty or ends in a slash.
    pub fn walk(
        &self,
        bucket: &str,
        prefix: &str,
        visit: &mut dyn FnMut(FoundEntry) -> ControlFlow<()>,
    ) {
        let drives = self.all_drives();
        if let Some(found) = self.find(bucket, prefix)
            && visit(FoundEntry::Key(found)).is_break()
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
        visit: &mut dyn FnMut(FoundEntry) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        let names = match self.folders(path, drives) {
            Ok(names) => names,
            Err(cause) => return visit(FoundEntry::Unlisted { prefix: prefix.to_owned(), cause }),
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
                visit(FoundEntry::Key(FoundKey { key, versions }))?;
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
        let mut sets = Vec::from_iter(self.sets.iter().enumerate().map(|(index, set)| SetView {
            records: Vec::new(),
            known: self.whole_drives(index).count(),
            width: set.drive_ids.len(),
        }));
        let mut problem = None;
        for drive in drives.iter().map(|&index| &self.drives[index]) {
            let dir = drive.root.join(path);
            let set = &mut sets[drive.set];
            let file = read_file(&*self.disk, &dir.join("xl.meta"), META_MAX_BYTES);
            let is_drive_fault = file.as_ref().is_err_and(|error| !is_absent(error));
            let parsed = match file {
                Ok(bytes) => {
                    meta::parse_at(&bytes, drive.position).map_err(|error| error.to_string())
                }
                Err(error) if is_drive_fault => Err(format!("its xl.meta cannot be read: {error}")),
                Err(_) if self.disk.exists(&dir.join("xl.json")).unwrap_or(false) => {
                    Err(MetaError::OtherFormat.to_string())
                }
                Err(_) => continue,
            };
            match parsed {
                Ok(records) => {
                    set.known += usize::from(drive.is_healing);
                    set.records.extend(records.into_iter().map(|record| (dir.clone(), record)));
                }
                Err(why) => {
                    set.known -= usize::from(!drive.is_healing);
                    // A drive that fails every read must not turn each folder into a damaged key.
                    if !is_drive_fault || !self.sets[drive.set].is_covered_by(set.known) {
                        problem = Some((drive.set, why));
                    }
                }
            }
        }
        // A set that cannot show its versions may have the newest, whatever another pool has.
        if let Some((set, why)) = problem
            && sets[set].records.is_empty()
        {
            return Some(Err(why));
        }
        let versions = quorum::decide(sets);
        (!versions.is_empty()).then_some(Ok(versions))
    }
}
