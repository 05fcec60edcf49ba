//! Follows the stored layout on a server without peers. A command applies its own change, unless it fails or is cancelled
//! while its commit lands. With peers, `cluster-watch` does this.

use std::sync::Arc;
use std::time::Duration;

use kv::Kv;
use objects::Engine;
use runtime::{Progress, Worker};

use super::DriveOrders;
use crate::records::read_layout;

const INTERVAL: Duration = Duration::from_secs(5);

/// See the module.
pub struct LayoutWatch {
    /// The records.
    pub kv: Arc<dyn Kv>,
    /// The engine of this server.
    pub engine: Engine,
    /// The drives of this server.
    pub drives: DriveOrders,
}

#[async_trait::async_trait]
impl Worker for LayoutWatch {
    fn name(&self) -> &'static str {
        "layout-watch"
    }

    fn about(&self) -> &'static str {
        "Applies a change of the drives whose command was interrupted."
    }

    fn is_local(&self) -> bool {
        true
    }

    async fn step(&mut self) -> Result<Progress, String> {
        let stored = read_layout(&*self.kv).await.map_err(|error| error.to_string())?;
        if let Some((layout, _)) = stored.filter(|(it, _)| it.epoch > self.engine.layout().epoch) {
            self.drives.follow(&layout);
            self.engine.set_layout(layout.clone(), objects::default_geometry(&layout));
            self.drives.admit(&layout);
        }
        Ok(Progress::Idle(INTERVAL))
    }
}
