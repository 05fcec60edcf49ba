//! Members of etcd, and how the tests of this engine find them.

use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicU64, Ordering};

use super::super::EtcdOptions;

/// Members of one cluster.
pub(super) struct Cluster {
    etcd: servers::Etcd,
    prefixes: AtomicU64,
}

impl Deref for Cluster {
    type Target = servers::Etcd;

    fn deref(&self) -> &servers::Etcd {
        &self.etcd
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut servers::Etcd {
        &mut self.etcd
    }
}

impl Cluster {
    /// Starts members with these additional arguments, and waits until one answers.
    pub(super) fn start(count: usize, extra: &[&str]) -> Self {
        Self { etcd: servers::Etcd::start(count, extra), prefixes: AtomicU64::new(0) }
    }

    /// Options for a new, empty prefix.
    pub(super) fn options(&self) -> EtcdOptions {
        self.options_via(&self.addresses())
    }

    /// As [`Self::options`], by other addresses.
    pub(super) fn options_via(&self, addresses: &str) -> EtcdOptions {
        let number = self.prefixes.fetch_add(1, Ordering::Relaxed);
        // Members share a disk with everything else that is tested, and may stand still for a while.
        let url = format!("etcd://{addresses}/tests/{number}?deadline-seconds=60");
        EtcdOptions::parse(&url).expect("parses")
    }
}
