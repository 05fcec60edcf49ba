//! The directories and files of one file system, and the changes of names that are not durable yet.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::NameOrder;
use super::file::{File, FileFlush};
use crate::Dice;
use crate::object::Errno;

/// The number of a node.
pub(crate) type Inode = u64;

pub(crate) const ROOT: Inode = 2;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeKind {
    Directory,
    File,
    Socket,
}

#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) kind: NodeKind,
    pub(crate) mode: u32,
    /// The time since 1970. It survives a power cut even if the change does not.
    pub(crate) modified: Duration,
    pub(super) file: File,
    pub(crate) names: BTreeMap<String, Inode>,
    durable_names: BTreeMap<String, Inode>,
    /// Its name, and its open descriptions.
    holders: u32,
}

/// A name in a directory.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct EntryName {
    pub(crate) directory: Inode,
    pub(crate) text: String,
}

/// Changes of names that survive together: one, or the two of a rename.
#[derive(Clone)]
struct NameChange {
    number: u64,
    edits: Vec<(EntryName, Option<Inode>)>,
}

/// What a sync will have made durable.
pub(crate) struct PendingSync {
    inode: Inode,
    flush: FileFlush,
    /// The last change of names before it began.
    last_change: u64,
}

#[derive(Clone)]
pub(crate) struct FileTree {
    nodes: BTreeMap<Inode, Node>,
    pending: Vec<NameChange>,
    /// Numbers both nodes and changes.
    count: u64,
    used_bytes: u64,
}

impl Node {
    fn new(kind: NodeKind, mode: u32, modified: Duration) -> Self {
        Self {
            kind,
            mode,
            modified,
            file: File::default(),
            names: BTreeMap::new(),
            durable_names: BTreeMap::new(),
            holders: 1,
        }
    }

    pub(crate) fn len(&self) -> u64 {
        self.file.len()
    }

    pub(crate) fn allocated_bytes(&self) -> u64 {
        self.file.allocated_bytes()
    }

    pub(crate) fn read(&self, offset: u64, buffer: &mut [u8]) -> u64 {
        self.file.read(offset, buffer)
    }
}

impl FileTree {
    pub(super) fn new() -> Self {
        let root = Node::new(NodeKind::Directory, 0o700, Duration::ZERO);
        Self { nodes: [(ROOT, root)].into(), pending: Vec::new(), count: ROOT, used_bytes: 0 }
    }

    pub(super) fn used_bytes(&self) -> u64 {
        self.used_bytes
    }

    pub(crate) fn node(&self, inode: Inode) -> &Node {
        &self.nodes[&inode]
    }

    pub(crate) fn node_mut(&mut self, inode: Inode) -> &mut Node {
        self.nodes.get_mut(&inode).expect("nodes stay until a power cut")
    }

    /// Follows `path` from the root.
    pub(crate) fn find(&self, path: &str) -> Result<Inode, Errno> {
        path.split('/').filter(|part| !part.is_empty()).try_fold(ROOT, |inode, part| {
            self.directory(inode)?.names.get(part).copied().ok_or(Errno(libc::ENOENT))
        })
    }

    /// The name that `path` has or would have.
    pub(crate) fn name(&self, path: &str) -> Result<EntryName, Errno> {
        let (parent, text) = path.rsplit_once('/').ok_or(Errno(libc::EBUSY))?;
        let directory = self.find(parent)?;
        self.directory(directory)?;
        Ok(EntryName { directory, text: text.to_owned() })
    }

    fn directory(&self, inode: Inode) -> Result<&Node, Errno> {
        Some(self.node(inode))
            .filter(|it| it.kind == NodeKind::Directory)
            .ok_or(Errno(libc::ENOTDIR))
    }

    fn named(&self, name: &EntryName) -> Option<Inode> {
        self.node(name.directory).names.get(&name.text).copied()
    }

    pub(crate) fn create(
        &mut self,
        path: &str,
        kind: NodeKind,
        mode: u32,
        now: Duration,
    ) -> Result<Inode, Errno> {
        if self.find(path).is_ok() {
            return Err(Errno(libc::EEXIST));
        }
        let name = self.name(path)?;
        self.count += 1;
        let inode = self.count;
        self.nodes.insert(inode, Node::new(kind, mode, now));
        self.change(vec![(name, Some(inode))], now);
        Ok(inode)
    }

    pub(crate) fn remove(&mut self, path: &str, now: Duration) -> Result<(), Errno> {
        let name = self.name(path)?;
        let inode = self.named(&name).ok_or(Errno(libc::ENOENT))?;
        if !self.node(inode).names.is_empty() {
            return Err(Errno(libc::ENOTEMPTY));
        }
        self.change(vec![(name, None)], now);
        self.release(inode);
        Ok(())
    }

    pub(crate) fn rename(&mut self, from: &str, to: &str, now: Duration) -> Result<(), Errno> {
        let from = self.name(from)?;
        let to = self.name(to)?;
        let moved = self.named(&from).ok_or(Errno(libc::ENOENT))?;
        if from == to {
            return Ok(());
        }
        if let Some(replaced) = self.named(&to) {
            match [moved, replaced].map(|inode| self.directory(inode).is_ok()) {
                [true, false] => return Err(Errno(libc::ENOTDIR)),
                [false, true] => return Err(Errno(libc::EISDIR)),
                _ if !self.node(replaced).names.is_empty() => return Err(Errno(libc::ENOTEMPTY)),
                _ => self.release(replaced),
            }
        }
        self.change(vec![(to, Some(moved)), (from, None)], now);
        Ok(())
    }

    fn change(&mut self, edits: Vec<(EntryName, Option<Inode>)>, now: Duration) {
        for (name, inode) in &edits {
            let directory = self.node_mut(name.directory);
            directory.modified = now;
            set_name(&mut directory.names, name, *inode);
        }
        self.count += 1;
        self.pending.push(NameChange { number: self.count, edits });
    }

    pub(crate) fn hold(&mut self, inode: Inode) {
        self.node_mut(inode).holders += 1;
    }

    pub(crate) fn release(&mut self, inode: Inode) {
        self.node_mut(inode).holders -= 1;
        if self.node(inode).holders == 0 {
            self.edit(inode, File::abandon);
        }
    }

    /// Changes a file, and accounts for its room.
    pub(super) fn edit<T>(&mut self, inode: Inode, change: impl FnOnce(&mut File) -> T) -> T {
        let file = &mut self.node_mut(inode).file;
        let before = file.allocated_bytes();
        let result = change(file);
        let after = file.allocated_bytes();
        self.used_bytes = self.used_bytes + after - before;
        result
    }

    pub(super) fn begin_sync(&self, inode: Inode) -> PendingSync {
        PendingSync { inode, flush: self.node(inode).file.begin_sync(), last_change: self.count }
    }

    pub(super) fn end_sync(&mut self, sync: PendingSync, order: NameOrder) {
        let PendingSync { inode, flush, last_change } = sync;
        self.node_mut(inode).file.end_sync(flush);
        let is_covered = |change: &NameChange| {
            let is_inside = change.edits.iter().any(|(name, _)| name.directory == inode);
            change.number <= last_change && (is_inside || order == NameOrder::Journal)
        };
        self.settle_names(is_covered);
    }

    /// Makes the chosen changes durable, and with them the earlier changes of the same names.
    fn settle_names(&mut self, mut is_chosen: impl FnMut(&NameChange) -> bool) {
        let mut needed = BTreeSet::new();
        let mut settled = Vec::new();
        for change in std::mem::take(&mut self.pending).into_iter().rev() {
            if is_chosen(&change) || change.edits.iter().any(|(name, _)| needed.contains(name)) {
                needed.extend(change.edits.iter().map(|(name, _)| name.clone()));
                settled.push(change);
            } else {
                self.pending.push(change);
            }
        }
        self.pending.reverse();
        for (name, inode) in settled.into_iter().rev().flat_map(|change| change.edits) {
            set_name(&mut self.node_mut(name.directory).durable_names, &name, inode);
        }
    }

    /// The tree after a power cut that keeps each unsynced change with the probability `chance`.
    pub(super) fn after_power_cut(&self, order: NameOrder, chance: f64, dice: &Dice) -> Self {
        let mut old = self.clone();
        let first_lost = self.pending.iter().find(|_| !dice.happens(chance)).map(|it| it.number);
        old.settle_names(|change| match order {
            NameOrder::Journal => first_lost.is_none_or(|lost| change.number < lost),
            NameOrder::Any => dice.happens(chance),
        });

        let mut new = Self { nodes: BTreeMap::new(), count: self.count, ..Self::new() };
        let mut reached = vec![ROOT];
        while let Some(inode) = reached.pop() {
            let mut node = old.nodes.remove(&inode).expect("a node has one durable name");
            node.names.clone_from(&node.durable_names);
            node.file = node.file.after_power_cut(chance, dice);
            node.holders = 1;
            new.used_bytes += node.allocated_bytes();
            reached.extend(node.names.values());
            new.nodes.insert(inode, node);
        }
        new
    }

    /// The paths of all files.
    pub(super) fn files(&self) -> BTreeMap<String, Inode> {
        let mut files = BTreeMap::new();
        let mut reached = vec![(String::new(), ROOT)];
        while let Some((path, inode)) = reached.pop() {
            let node = self.node(inode);
            reached.extend(node.names.iter().map(|(name, it)| (format!("{path}/{name}"), *it)));
            if node.kind == NodeKind::File {
                files.insert(path, inode);
            }
        }
        files
    }
}

fn set_name(names: &mut BTreeMap<String, Inode>, name: &EntryName, inode: Option<Inode>) {
    match inode {
        Some(inode) => names.insert(name.text.clone(), inode),
        None => names.remove(&name.text),
    };
}
