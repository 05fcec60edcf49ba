//! Identities that other systems vouch for: tokens of OIDC providers, and users of an LDAP directory.
//!
//! This crate only proves who the caller is. Every connection passes the guard of the crate `outbound`.
//!
//! Not here: the records of providers (`tenancy`), and the sessions that such a caller gets (`iam`).

mod ldap;
mod oidc;

use std::sync::Arc;

pub use ldap::{DirectoryUser, LdapDirectory, LdapError, LdapOptions};
pub use oidc::{
    OidcError, OidcVerifier, SignOnOptions, SignOnProvider, SignOnSecret, WebIdentity, WebToken,
};
use outbound::OutboundClient;
use runtime::Clock;
use runtime::disk::Disk;

/// The outside sources of identities of one process.
pub struct Federation {
    /// Verifies the tokens of all tenants' providers.
    pub oidc: OidcVerifier,
    /// The directory that the operator has configured.
    pub ldap: Option<LdapDirectory>,
    /// The provider that the operator has configured for the console.
    pub sign_on: Option<SignOnProvider>,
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
        Ok(Self { oidc: OidcVerifier::new(client, clock), ldap, sign_on: None })
    }

    /// Adds the console's provider, if `options` name one, and reads its client secret. Contacts no server.
    ///
    /// # Errors
    /// The secret cannot be read, or the guard refuses the provider.
    pub fn with_sign_on(self, options: &SignOnOptions, disk: &dyn Disk) -> std::io::Result<Self> {
        Ok(Self { sign_on: SignOnProvider::new(options, &self.oidc.client, disk)?, ..self })
    }
}
