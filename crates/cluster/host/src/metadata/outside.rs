//! Opens a metadata store that somebody else keeps.

use std::sync::Arc;

use anyhow::Context as _;
use kv::{Kv, KvError};
use kv_etcd::{Etcd, EtcdOptions};
use kv_mongodb::{Mongo, MongoOptions};
use kv_postgres::{Postgres, PostgresOptions};
use runtime::Runtime;

use super::{Foreign, MetadataUrl};

/// One that is open.
#[derive(Clone)]
pub enum Outside {
    /// In PostgreSQL.
    Postgres(Arc<Postgres>),
    /// In etcd.
    Etcd(Arc<Etcd>),
    /// In MongoDB.
    Mongo(Arc<Mongo>),
}

/// Opens the store that the URL names, of this cluster where that is known; an empty one is made ready.
///
/// # Errors
/// When it cannot be reached, or is not as it must be; the message has no password in it.
#[runtime::boxed]
pub async fn open(
    url: &MetadataUrl,
    cluster: Option<&str>,
    runtime: Runtime,
) -> anyhow::Result<Outside> {
    let opened = match url.engine() {
        Foreign::Etcd => etcd(url, runtime).await,
        Foreign::Mongo => mongo(url, runtime).await,
        Foreign::Postgres => postgres(url, cluster, runtime).await,
    };
    opened.with_context(|| format!("the metadata store {} cannot be opened", url.shown()))
}

impl Outside {
    /// The kind of server.
    pub fn engine(&self) -> Foreign {
        match self {
            Self::Postgres(_) => Foreign::Postgres,
            Self::Etcd(_) => Foreign::Etcd,
            Self::Mongo(_) => Foreign::Mongo,
        }
    }

    /// The records.
    pub fn kv(&self) -> Arc<dyn Kv> {
        match self {
            Self::Postgres(store) => store.clone(),
            Self::Etcd(store) => store.clone(),
            Self::Mongo(store) => store.clone(),
        }
    }

    /// Notes which cluster it belongs to, where the store keeps that apart from the records.
    ///
    /// # Errors
    /// When it belongs to another one, or does not answer.
    #[runtime::boxed]
    pub async fn belong(&self, cluster: &str) -> Result<(), KvError> {
        match self {
            Self::Postgres(store) => store.belong(cluster).await,
            Self::Etcd(_) | Self::Mongo(_) => Ok(()),
        }
    }

    /// A server uses it from now on, for as long as it is open: what stands beside the records is kept up, which are
    /// PostgreSQL's tables for people.
    pub fn keep_up(&self) {
        if let Self::Postgres(store) = self {
            store.mirror(Arc::new(object_records::sql::SqlRows));
        }
    }
}

async fn postgres(
    url: &MetadataUrl,
    cluster: Option<&str>,
    runtime: Runtime,
) -> anyhow::Result<Outside> {
    let cluster = cluster.map(str::to_owned);
    let options = PostgresOptions { cluster, ..PostgresOptions::default() };
    Ok(Outside::Postgres(Postgres::open(url.whole(), runtime, options).await?))
}

async fn etcd(url: &MetadataUrl, runtime: Runtime) -> anyhow::Result<Outside> {
    Ok(Outside::Etcd(Etcd::open(EtcdOptions::parse(url.whole())?, runtime).await?))
}

async fn mongo(url: &MetadataUrl, runtime: Runtime) -> anyhow::Result<Outside> {
    Ok(Outside::Mongo(Mongo::open(url.whole(), runtime, MongoOptions::default()).await?))
}
