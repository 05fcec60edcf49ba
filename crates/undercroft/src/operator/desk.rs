//! Carries out what operators ask of a running cluster: about its nodes, its drives, and tokens to join by.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use api_admin::{Ask, DriveReport, Operator, Refused, Report, Source, Wanted, health_json};
use host::clock::ClockCheck;
use host::cluster::end_former;
use host::keyring::KeyringRotation;
use host::latest::Latest;
use host::metadata::SessionOwner;
use host::node::{Invitations, Node, NodeStatus, StatusServer};
use host::records::change_layout;
use host::watch::DriveOrders;
use kv::lease::BatchIds;
use kv::{Kv, KvError};
use membership::Records;
use membership::authority::AuthorityError;
use membership::nodes::{self, Node as Recorded, NodeError, Role};
use membership::operators::OperatorToken;
use membership::tokens::TokenError;
use membership::version::{self, UpgradeError};
use net::DriveState;
use objects::Engine;
use placement::{Drive, DriveRole, Layout};
use runtime::Runtime;
use serde_json::{Value, json};
use tenancy::RotationError;
use tenancy::access_keys::AccessKeyError;
use tenancy::account::TenantError;
use types::{BucketName, DriveId, ErrorKind, NodeId, StorageClass};

use crate::status::PATIENCE;

/// See the module.
pub(crate) struct Desk {
    pub(crate) kv: Arc<dyn Kv>,
    pub(crate) runtime: Runtime,
    pub(crate) engine: Engine,
    /// The owner of this process's writer sessions.
    pub(crate) owner: SessionOwner,
    /// How everything is.
    pub(crate) source: Arc<dyn Source>,
    /// How this node is, as others hear it.
    pub(crate) teller: StatusServer,
    /// Of the program.
    pub(crate) version: &'static str,
    /// What operators show.
    pub(crate) token: OperatorToken,
    /// Makes drives of this machine while it runs.
    pub(crate) drives: DriveOrders,
    /// Ids for batches of this process.
    pub(crate) writer: BatchIds,
    /// Has the keyring, and the access keys that were made while the cluster ran.
    pub(crate) custodian: Arc<KeyringRotation>,
    /// Of this machine.
    pub(crate) clock: ClockCheck,
    /// Where there may be other nodes.
    pub(crate) fleet: Option<Fleet>,
}

/// This node among others.
pub(crate) struct Fleet {
    pub(crate) node: Arc<Node>,
    pub(crate) id: NodeId,
    pub(crate) records: Records,
    pub(crate) invitations: Arc<Invitations>,
    /// The nodes as they were listed last.
    pub(crate) latest: Latest<Vec<Recorded>>,
}

#[async_trait::async_trait]
impl Operator for Desk {
    fn admits(&self, token: &str) -> bool {
        self.token.is(token)
    }

    async fn carry_out(&self, ask: Ask) -> Result<Value, Refused> {
        tracing::info!(?ask, "asked by an operator");
        let done = self.answer(ask).await;
        done.map_err(|error| Refused { kind: kind_of(&error), message: format!("{error:#}") })
    }
}

/// What an error wants of its caller. What nobody has classified is a wish that makes no sense.
fn kind_of(error: &anyhow::Error) -> ErrorKind {
    let known = |cause: &(dyn std::error::Error + 'static)| {
        let node = cause.downcast_ref::<NodeError>().map(NodeError::kind);
        let token = cause.downcast_ref::<TokenError>().map(TokenError::kind);
        let upgrade = cause.downcast_ref::<UpgradeError>().map(UpgradeError::kind);
        let tenant = cause.downcast_ref::<TenantError>().map(TenantError::kind);
        let key = cause.downcast_ref::<AccessKeyError>().map(AccessKeyError::kind);
        let rotation = cause.downcast_ref::<RotationError>().map(RotationError::kind);
        let authority = cause.downcast_ref::<AuthorityError>().map(AuthorityError::kind);
        let store = cause.downcast_ref::<KvError>().map(KvError::kind);
        node.or(token).or(upgrade).or(tenant).or(key).or(rotation).or(authority).or(store)
    };
    error.chain().find_map(known).unwrap_or(ErrorKind::Invalid)
}

impl Desk {
    /// Answers, or does what was asked.
    ///
    /// # Errors
    /// Why not, for people.
    pub(crate) async fn answer(&self, ask: Ask) -> anyhow::Result<Value> {
        match ask {
            Ask::Status => self.status().await,
            Ask::CreateToken { valid_s, label } => self.create_token(valid_s, &label).await,
            Ask::Tokens => {
                let tokens = self.fleet()?.invitations.tokens().await?;
                let tokens = tokens.list().await?.into_iter().map(|token| {
                    json!({
                        "id": token.id,
                        "label": token.label,
                        "expires_at_ms": token.expires_at,
                        "used_by": token.used_by,
                    })
                });
                Ok(tokens.collect())
            }
            Ask::RevokeToken { id } => {
                self.fleet()?.invitations.tokens().await?.revoke(id).await?;
                Ok(json!({ "revoked": id }))
            }
            Ask::Nodes => self.nodes().await,
            Ask::ShowNode { id } => self.show_node(id).await,
            Ask::Node { id, order } => self.order_node(id, order).await,
            Ask::Drives => Ok(self.drives().await.into()),
            Ask::Drive { id, order } => self.order_drive(id, order).await,
            Ask::AddDrive { path } => self.add_drive(path.into()).await,
            Ask::ReplaceDrive { id } => self.replace_drive(id),
            Ask::Classes => self.classes().await,
            Ask::SetClass { name, geometry } => {
                let name = StorageClass::new(&name)?;
                self.engine.set_storage_class(&name, geometry.parse()?).await?;
                self.classes().await
            }
            Ask::RemoveClass { name } => {
                self.engine.remove_storage_class(&StorageClass::new(&name)?).await?;
                self.classes().await
            }
            Ask::SetBucketClass { bucket, class } => {
                let (name, of) = (StorageClass::new(&class)?, BucketName::new(&bucket)?);
                self.engine.set_bucket_class(&of, &name).await?;
                Ok(json!({ "bucket": bucket, "class": class }))
            }
            ask @ (Ask::Tenants
            | Ask::ShowTenant { .. }
            | Ask::CreateTenant { .. }
            | Ask::RemoveTenant { .. }
            | Ask::Keys { .. }
            | Ask::CreateKey { .. }
            | Ask::SwitchKey { .. }
            | Ask::RemoveKey { .. }) => self.of_tenants(ask).await,
            Ask::Rotations => self.custodian.rotations().await,
            Ask::Rotate { whose } => self.rotate(whose).await,
            Ask::Clock { is_right } => self.clock.answer(is_right).await,
            Ask::Upgrade => self.upgrade().await,
            Ask::FinalizeUpgrade => {
                version::finalize(&self.fleet()?.records).await?;
                self.upgrade().await
            }
        }
    }

    async fn create_token(&self, valid_s: u64, label: &str) -> anyhow::Result<Value> {
        let Fleet { records, invitations, .. } = self.fleet()?;
        let active = nodes::list(records).await?.into_iter();
        let active = active.filter(|node| node.state == nodes::NodeState::Active);
        let addresses: Vec<_> = active.flat_map(|node| node.facts.addresses).collect();
        let tokens = invitations.tokens().await?;
        let token = tokens.create(Duration::from_secs(valid_s), label, &addresses).await?;
        Ok(json!({ "id": token.id, "token": &**token.to_text() }))
    }

    fn fleet(&self) -> anyhow::Result<&Fleet> {
        self.fleet
            .as_ref()
            .context("this server is alone: start it with --node-url to let other machines join")
    }

    /// How all nodes are that answer, this one among them.
    async fn tidings(&self) -> BTreeMap<NodeId, NodeStatus> {
        let Some(Fleet { node, id, .. }) = &self.fleet else { return BTreeMap::new() };
        let mut tidings = node.peer_statuses(PATIENCE).await;
        tidings.insert(*id, self.teller.tidings());
        tidings
    }

    async fn status(&self) -> anyhow::Result<Value> {
        let (report, tidings, nodes) =
            tokio::join!(self.source.report(), self.tidings(), self.known_nodes());
        let (_, mut answer) = health_json(&report, self.version);
        answer["nodes"] = shown_with(&nodes, &tidings).into();
        answer["drives"] = self.drives_of(&report).into();
        let on_duty = tidings.into_values().find(|tidings| tidings.has_duty);
        let on_duty = on_duty.unwrap_or_else(|| self.teller.tidings());
        answer["draining"] = self.draining(&on_duty).into();
        answer["work"] = on_duty.workers.into();
        Ok(answer)
    }

    async fn nodes(&self) -> anyhow::Result<Value> {
        let nodes = nodes::list(&self.fleet()?.records).await?;
        Ok(shown_with(&nodes, &self.tidings().await).into())
    }

    /// The nodes by their records, or as they were when those answered last.
    async fn known_nodes(&self) -> Vec<Recorded> {
        let Some(Fleet { records, latest, .. }) = &self.fleet else { return Vec::new() };
        let records = records.clone();
        let listed = latest.try_ask(PATIENCE, async move { nodes::list(&records).await.ok() });
        listed.await.value().unwrap_or_default()
    }

    /// The drives that are being emptied, and how far that is: the machine that moves their data knows.
    fn draining(&self, on_duty: &NodeStatus) -> Vec<Value> {
        let mover = on_duty.workers.iter().find(|worker| worker["name"] == "rebalance");
        let rate = mover.and_then(|worker| worker["rate_per_second"].as_f64()).unwrap_or(0.0);
        let is_moving = mover.is_some_and(|worker| worker["state"] == "running") && rate > 0.0;
        let drains = self.engine.draining().into_keys().map(|drive| {
            let left = on_duty.draining.get(&drive).copied();
            let time = left.filter(|_| is_moving).map(|left| (left as f64 / rate * 1000.0) as u64);
            json!({ "drive": drive, "left_bytes": left, "time_left_ms": time })
        });
        drains.collect()
    }

    async fn show_node(&self, id: NodeId) -> anyhow::Result<Value> {
        let node = nodes::get(&self.fleet()?.records, id).await?;
        let is_up = self.tidings().await.contains_key(&id);
        let mut drives = self.drives().await;
        drives.retain(|drive| drive["node"] == json!(id));
        let mut shown = shown(&node, Some(is_up));
        shown["drives"] = drives.into();
        Ok(shown)
    }

    async fn classes(&self) -> anyhow::Result<Value> {
        let classes = self.engine.storage_classes().await?.into_iter().map(|class| {
            json!({
                "name": class.name.as_str(),
                "geometry": class.geometry.to_string(),
                "follows_drives": class.follows_drives,
            })
        });
        Ok(classes.collect())
    }

    async fn upgrade(&self) -> anyhow::Result<Value> {
        let records = &self.fleet()?.records;
        let (used, nodes) = (version::used(records).await?, nodes::list(records).await?);
        let members = nodes.iter().filter(|node| node.state.is_trusted());
        let speaks = |node: &Recorded| json!({ "id": node.id, "name": node.facts.name, "speaks": node.facts.speaks });
        let speaks: Vec<Value> = members.map(speaks).collect();
        Ok(json!({ "cluster": used, "possible": version::common(&nodes), "nodes": speaks }))
    }

    async fn order_node(&self, id: NodeId, order: Wanted) -> anyhow::Result<Value> {
        let records = &self.fleet()?.records;
        let node = match order {
            Wanted::Enable => nodes::enable(records, id).await?,
            Wanted::Drain => nodes::drain(records, id).await?,
            Wanted::Disable => nodes::disable(records, id).await?,
            Wanted::Ban => nodes::ban(records, id).await?,
            Wanted::Remove { forced } => return self.remove_node(records, id, forced).await,
        };
        let role = role_of(order, node.facts.roles.contains(&Role::Data));
        self.change(move |layout| with_node(layout, id, role)).await?;
        if order == Wanted::Ban {
            self.end_sessions(id).await?;
        }
        let mut done = shown(&node, None);
        if let Some(note) = self.note_of_disabled(order, &self.drives_on(id)).await {
            done["note"] = note.into();
        }
        Ok(done)
    }

    async fn remove_node(
        &self,
        records: &Records,
        id: NodeId,
        forced: bool,
    ) -> anyhow::Result<Value> {
        let drives = self.drives_on(id);
        for drive in &drives {
            self.check_empty(*drive, forced).await?;
        }
        self.check_bearable(&drives).await?;
        // With `forced`, the drives count as lost with the node; without, there must be none any more.
        let removed = match forced {
            true => nodes::remove(records, id, true).await?,
            false => nodes::get(records, id).await?,
        };
        self.change(move |layout| with_node(layout, id, None)).await?;
        let removed = match forced {
            true => removed,
            false => nodes::remove(records, id, false).await?,
        };
        self.end_sessions(id).await?;
        Ok(shown(&removed, None))
    }

    fn drives_on(&self, node: NodeId) -> Vec<DriveId> {
        let drives = self.engine.layout().drives.into_iter();
        drives.filter(|drive| drive.node == node).map(|drive| drive.id).collect()
    }

    /// What it wrote last is the last: collection of garbage waits for the readers and writers of every session.
    async fn end_sessions(&self, id: NodeId) -> anyhow::Result<()> {
        end_former(&*self.kv, SessionOwner::Node(id), None).await
    }

    async fn drives(&self) -> Vec<Value> {
        self.drives_of(&self.source.report().await)
    }

    fn drives_of(&self, report: &Report) -> Vec<Value> {
        let known = || report.nodes.iter().flat_map(|node| &node.drives);
        let drive = |drive: &Drive| {
            let known = known().find(|known| known.id == drive.id);
            json!({
                "id": drive.id,
                "node": drive.node,
                "zone": drive.zone,
                "wanted": drive.state,
                "state": known.map_or("away", DriveReport::state_text),
                "capacity_bytes": drive.capacity_bytes,
                "used_bytes": known.map_or(0, |known| known.used_bytes),
                "path": drive.path_hint,
            })
        };
        self.engine.layout().drives.iter().map(drive).collect()
    }

    async fn order_drive(&self, id: DriveId, order: Wanted) -> anyhow::Result<Value> {
        let drive = self.drive(id)?;
        if let Wanted::Remove { forced } = order {
            self.check_empty(id, forced).await?;
            self.check_bearable(&[id]).await?;
        }
        let role = role_of(order, self.holds_data(drive.node).await?);
        self.change(move |layout| with_drive(layout, id, role)).await?;
        let mut done = json!({ "id": id, "wanted": role });
        if let Some(note) = self.note_of_disabled(order, &[id]).await {
            done["note"] = note.into();
        }
        Ok(done)
    }

    /// Whether the drives of a node are for data.
    async fn holds_data(&self, node: NodeId) -> anyhow::Result<bool> {
        let Some(Fleet { records, .. }) = &self.fleet else { return Ok(true) };
        Ok(nodes::get(records, node).await?.facts.roles.contains(&Role::Data))
    }

    fn drive(&self, id: DriveId) -> anyhow::Result<Drive> {
        self.engine.layout().drive(id).cloned().with_context(|| format!("there is no drive {id}"))
    }

    async fn add_drive(&self, path: PathBuf) -> anyhow::Result<Value> {
        let own = self.fleet.as_ref().map(|fleet| fleet.id);
        let node = own.or_else(|| self.engine.layout().drives.first().map(|drive| drive.node));
        let node = node.context("this machine has no id yet")?;
        let mut drive = self.drives.make(&path, node).await?;
        if let Some(Fleet { node, .. }) = &self.fleet {
            node.zone().clone_into(&mut drive.zone);
        }
        if !self.holds_data(node).await? {
            drive.state = DriveRole::Metadata;
        }
        let (id, new) = (drive.id, drive.clone());
        self.change(move |layout| match layout.drive(new.id) {
            Some(_) => Ok(layout.clone()),
            None => Ok(layout.with_drive(new.clone())?),
        })
        .await?;
        self.drives.admit(id, node, path.clone());
        let note = format!(
            "Give --data {} with each start from now on: without it the drive counts as missing.",
            path.display()
        );
        Ok(json!({ "id": id, "node": node, "wanted": drive.state, "path": path, "note": note }))
    }

    fn replace_drive(&self, id: DriveId) -> anyhow::Result<Value> {
        let drive = self.drive(id)?;
        if !self.drives.refill(id) {
            bail!("drive {id} is not one of this machine: ask on node {}", drive.node);
        }
        let note = "It is made anew within seconds if its place is empty, and repair refills it: see status.";
        Ok(
            json!({ "id": id, "node": drive.node, "wanted": drive.state, "path": drive.path_hint, "note": note }),
        )
    }

    /// Refuses to give up what a drive still has, unless that is forced.
    async fn check_empty(&self, drive: DriveId, forced: bool) -> anyhow::Result<()> {
        if forced {
            return Ok(());
        }
        // Requests that are under way may still write to one that is in use.
        let layout = self.engine.layout();
        if layout.drive(drive).is_some_and(|drive| drive.state == DriveRole::Active) {
            bail!("drive {drive} is in use: drain it first");
        }
        if self.engine.is_needed(drive).await.context("what it has is not known")? {
            let left = self.engine.remaining(drive).await.context("what it has is not known")?;
            bail!(
                "drive {drive} still has {} shards ({} bytes): drain it first and wait until it is empty, or remove it \
                 with --forced and have them made again from the others",
                left.copies,
                left.bytes
            );
        }
        Ok(())
    }

    /// Refuses to give up drives that answer while redundancy is reduced, and objects would be lost that can
    /// be saved by waiting.
    async fn check_bearable(&self, removed: &[DriveId]) -> anyhow::Result<()> {
        let mut given_up = 0;
        for drive in removed {
            let is_there = self.engine.look_at_drive(*drive).await.state != DriveState::Away;
            let is_needed = is_there && self.engine.is_needed(*drive).await?;
            given_up += usize::from(is_needed);
        }
        if given_up == 0 {
            return Ok(());
        }
        if let Some(why) = self.why_needed(removed, given_up).await {
            bail!(
                "{why}: without this one objects would be lost that can be saved. Wait until `undercroft status` says \
                 that a drive may be lost"
            );
        }
        Ok(())
    }

    /// Names the loss of redundancy, if there is one and it makes objects unreadable without `count` of `these` drives.
    async fn why_needed(&self, these: &[DriveId], count: usize) -> Option<String> {
        let Report { nodes, redundancy, .. } = self.source.report().await;
        let drives = nodes.iter().flat_map(|node| &node.drives);
        let others = drives.filter(|drive| !these.contains(&drive.id));
        let lost = others.filter(|drive| drive.is_lost() || drive.is_silent).count();
        if count == 0 || lost + count <= redundancy.bearable() as usize {
            None
        } else if lost > 0 {
            Some(format!("{lost} other drives are away or being refilled"))
        } else if redundancy.is_uncounted {
            Some("redundancy is still being counted".to_owned())
        } else {
            redundancy.smallest_margin.map(|_| "objects wait for repair".to_owned())
        }
    }

    /// What to know before a machine or a drive that was disabled is switched off.
    async fn note_of_disabled(&self, order: Wanted, drives: &[DriveId]) -> Option<String> {
        if order != Wanted::Disable {
            return None;
        }
        let why = self.why_needed(drives, drives.len()).await?;
        Some(format!(
            "Do not switch it off yet: {why}, and some objects cannot be read without it."
        ))
    }

    async fn change(
        &self,
        change: impl Fn(&Layout) -> anyhow::Result<Layout> + Send + Sync,
    ) -> anyhow::Result<()> {
        let (kv, runtime) = (self.kv.clone(), self.runtime.clone());
        let published = change_layout(kv, runtime, self.owner, change).await?;
        // Other nodes follow by themselves.
        self.engine.set_layout(published.layout, published.geometry);
        Ok(())
    }
}

/// A layout in which all drives of a node have this role, or are no more.
fn with_node(layout: &Layout, node: NodeId, role: Option<DriveRole>) -> anyhow::Result<Layout> {
    let drives = layout.drives.iter().filter(|drive| drive.node == node).map(|drive| drive.id);
    drives
        .collect::<Vec<_>>()
        .into_iter()
        .try_fold(layout.clone(), |l, id| with_drive(&l, id, role))
}

fn with_drive(layout: &Layout, id: DriveId, role: Option<DriveRole>) -> anyhow::Result<Layout> {
    Ok(match role {
        Some(role) => layout.with_change(id, |drive| drive.state = role)?,
        None => layout.without_drive(id)?,
    })
}

/// What becomes of a drive in the layout; `None` when it leaves it. Drives of a node without role data are for replicas of
/// the metadata alone.
fn role_of(order: Wanted, holds_data: bool) -> Option<DriveRole> {
    match order {
        Wanted::Enable | Wanted::Disable if !holds_data => Some(DriveRole::Metadata),
        Wanted::Enable => Some(DriveRole::Active),
        Wanted::Disable => Some(DriveRole::Disabled),
        Wanted::Drain => Some(DriveRole::Draining),
        Wanted::Ban => Some(DriveRole::Out),
        Wanted::Remove { .. } => None,
    }
}

/// All but those that were removed, and whether they answer.
fn shown_with(nodes: &[Recorded], tidings: &BTreeMap<NodeId, NodeStatus>) -> Vec<Value> {
    let nodes = nodes.iter().filter(|node| node.state != nodes::NodeState::Removed);
    nodes.map(|node| shown(node, Some(tidings.contains_key(&node.id)))).collect()
}

/// `is_up`, if that was asked.
fn shown(node: &Recorded, is_up: Option<bool>) -> Value {
    let urls: Vec<String> = node.facts.addresses.iter().map(ToString::to_string).collect();
    let mut shown = json!({
        "id": node.id,
        "name": node.facts.name,
        "zone": node.facts.zone,
        "roles": node.facts.roles,
        "state": node.state,
        "urls": urls,
        "since_ms": node.since,
    });
    if let Some(is_up) = is_up {
        shown["is_up"] = is_up.into();
    }
    shown
}
