//! How far each drive is from this machine.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use net::ShardTransport;
use parking_lot::Mutex;
use placement::Layout;
use types::DriveId;

/// How long the drives of this zone are remembered. The layout and the routes change apart from each other.
const FRESH: Duration = Duration::from_secs(1);

/// Where a drive is, nearest first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Distance {
    Machine,
    Zone,
    #[default]
    Elsewhere,
}

impl Distance {
    pub(crate) const ALL: [Self; 3] = [Self::Machine, Self::Zone, Self::Elsewhere];
}

/// The drives in this machine's zone. The layout names zones by drive, so a machine without drives has none.
#[derive(Default)]
pub(crate) struct OwnZone(Mutex<ZoneDrives>);

#[derive(Default)]
struct ZoneDrives {
    drives: Arc<HashSet<DriveId>>,
    expires_at: Duration,
}

impl OwnZone {
    /// `now` is on the monotonic clock.
    pub(crate) fn drives(
        &self,
        layout: &Layout,
        carrier: &dyn ShardTransport,
        now: Duration,
    ) -> Arc<HashSet<DriveId>> {
        let mut known = self.0.lock();
        if now >= known.expires_at {
            let own = layout.drives.iter().find(|drive| carrier.is_local(drive.id));
            let near = layout.drives.iter().filter(|it| own.is_some_and(|own| own.zone == it.zone));
            known.drives = Arc::new(near.map(|drive| drive.id).collect());
            known.expires_at = now + FRESH;
        }
        known.drives.clone()
    }
}
