//! What nodes call each other for.

/// A service of a node. Each has connections of its own, so that none waits behind another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Service {
    /// Operations on the shards of the node's drives.
    Shards,
    /// What metadata replicas say to each other.
    Replicas,
    /// The records, for processes that have no replica.
    Records,
    /// Who belongs to the cluster.
    Cluster,
    /// Who is alive, and what each says of itself.
    Gossip,
    /// The newest restore of the metadata that each node knows.
    Restores,
    /// The keyring, and the shares that open it.
    Keys,
    /// Tells a node that its key is not the recorded one. The caller does not verify the node, and must send no secret.
    KeyNotices,
}

/// What hosts that are no node yet call for, and nothing else.
pub(crate) const JOIN: &str = "undercroft.Join";

impl Service {
    const ALL: [Self; 8] = [
        Self::Shards,
        Self::Replicas,
        Self::Records,
        Self::Cluster,
        Self::Gossip,
        Self::Restores,
        Self::Keys,
        Self::KeyNotices,
    ];

    /// As gRPC and ALPN name it.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Shards => "undercroft.Shards",
            Self::Replicas => "undercroft.Replicas",
            Self::Records => "undercroft.Records",
            Self::Cluster => "undercroft.Cluster",
            Self::Gossip => "undercroft.Gossip",
            Self::Restores => "undercroft.Restores",
            Self::Keys => "undercroft.Keys",
            Self::KeyNotices => "undercroft.KeyNotices",
        }
    }

    /// The service of that name.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|service| service.name() == name)
    }

    /// The names of all.
    pub(crate) fn names() -> impl Iterator<Item = &'static str> {
        Self::ALL.into_iter().map(Self::name)
    }
}
