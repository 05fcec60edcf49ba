//! The handles that decide who may do what. A process has one gate, so that all faces share its caches and its audit log.

use federation::Federation;
use host::cluster::Cluster;
use host::keyring::Secrets;
use iam::Iam;
use runtime::Runtime;
use tenancy::Gate;

use crate::auditing::Auditing;
use crate::config::ServerConfig;

/// The handles of identities in this process.
#[derive(Clone)]
pub(crate) struct Identities {
    pub(crate) gate: Gate,
    pub(crate) iam: Iam,
}

impl Identities {
    /// The face of IAM and STS, for the S3 listener.
    pub(crate) fn face(
        &self,
        config: &ServerConfig,
        runtime: &runtime::Runtime,
        credentials: &tenancy::Credentials,
    ) -> Box<dyn front::Face> {
        Box::new(api_iam::IamFace::new(api_iam::IamConfig {
            iam: self.iam.clone(),
            credentials: credentials.clone(),
            runtime: runtime.clone(),
            region: config.region.clone(),
            domains: config.domains.clone(),
            ignores_foreign_roles: config.minio.is_some(),
        }))
    }

    pub(crate) fn new(
        config: &ServerConfig,
        cluster: &Cluster,
        runtime: &Runtime,
        secrets: &Secrets,
        auditing: &Auditing,
    ) -> anyhow::Result<Self> {
        let gate =
            Gate::new(cluster.kv.clone()).in_region(&config.region).audited_by(auditing.sink());
        let (writer, access_keys) = (secrets.writer.clone(), secrets.access_keys.clone());
        let iam = Iam::new(cluster.kv.clone(), runtime.clone(), writer, gate.clone(), access_keys);
        let (client, disk) = (auditing.outbound.clone(), &**cluster.maker.disk());
        let federation = Federation::new(&config.ldap, client, disk, runtime.clock.clone())?;
        let federation = federation.with_sign_on(&config.sign_on, disk)?;
        Ok(Self { gate, iam: iam.federated_by(federation) })
    }
}
