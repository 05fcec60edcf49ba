//! Identities that other systems vouch for: tokens of OIDC providers, and users of an LDAP directory.
//!
//! This crate only proves who the caller is. Every connection passes the guard of the crate `outbound`.
//!
//! Not here: the records of providers (`tenancy`), and the sessions that such a caller gets (`iam`).

mod ldap;
mod oidc;

use std::sync::Arc;

pub use ldap::{DirectoryUser, LdapDirectory, LdapError, LdapOptions};
pub use oidc::{OidcError, OidcVerifier, WebIdentity, WebToken};
use outbound::OutboundClient;
use runtime::Clock;
use runtime::disk::Disk;

/// The outside sources of identities of one process.
pub struct Federation {
    /// Verifies the tokens of all tenants' providers.
    pub oidc: OidcVerifier,
    /// The directory that the operator has configured.
    pub ldap: Option<LdapDirectory>,
}

impl Federation {
    /// Validates the settings and reads the bind password. Contacts no server.
    ///
    /// # Errors
    /// [`LdapError::Settings`].
    pub fn new(
        options: &LdapOptions,
        client: OutboundClient,
        disk: &dyn Disk,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, LdapError> {
        let ldap = LdapDirectory::new(options, &client, disk, &clock)?;
        Ok(Self { oidc: OidcVerifier::new(client, clock), ldap })
    }
}
