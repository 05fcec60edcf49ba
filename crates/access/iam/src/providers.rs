//! The settings of OpenID Connect providers. Registering one contacts no server: the guard on outbound requests applies when a token arrives.

use tenancy::action::iam::IamAction;
use tenancy::identity::OidcProvider;
use tenancy::policy::KeyValues;

use crate::{Actor, EntityKind, Iam, IamError, IamResult, IdentityRecord, quotas, validation};

/// A change to a provider.
#[derive(Clone, Copy, Debug)]
pub enum ProviderChange<'a> {
    /// Adds an audience, unless the provider has it.
    AddClientId(&'a str),
    /// Removes an audience, if the provider has it.
    RemoveClientId(&'a str),
    /// Replaces the thumbprints.
    SetThumbprints(&'a [String]),
}

/// Returns the provider's name.
pub(crate) fn validate_url(url: &str) -> IamResult<&str> {
    validation::printable("url", url, 1..=255)?;
    let is_plain = |name: &&str| {
        name.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '[')
            && !name.contains(['?', '#', '@', '\\', '*'])
    };
    OidcProvider::name_of(url).filter(is_plain).ok_or_else(|| {
        let message =
            "The URL must begin with https:// and a host, and have no user, query or fragment.";
        IamError::InvalidInput(message.into())
    })
}

pub(crate) fn validate_lists(client_ids: &[String], thumbprints: &[String]) -> IamResult<()> {
    quotas::CLIENT_IDS.check(client_ids.len())?;
    quotas::THUMBPRINTS.check(thumbprints.len())?;
    for id in client_ids {
        validation::text("clientID", id, 1..=255, "no control characters", |c| !c.is_control())?;
    }
    thumbprints.iter().try_for_each(|text| validation::printable("thumbprint", text, 40..=40))
}

impl Iam {
    /// Changes the audiences or thumbprints of a provider.
    #[runtime::boxed]
    pub async fn change_provider<'a>(
        &'a self,
        actor: &Actor,
        provider: &str,
        change: ProviderChange<'a>,
    ) -> IamResult<()> {
        let action = match change {
            ProviderChange::AddClientId(_) => IamAction::AddClientIDToOpenIDConnectProvider,
            ProviderChange::RemoveClientId(_) => IamAction::RemoveClientIDFromOpenIDConnectProvider,
            ProviderChange::SetThumbprints(_) => IamAction::UpdateOpenIDConnectProviderThumbprint,
        };
        let edit = |record: &mut IdentityRecord| {
            let IdentityRecord::Provider(OidcProvider { client_ids, thumbprints, .. }) = record
            else {
                return Err(record.kind().unfit());
            };
            match change {
                ProviderChange::AddClientId(id) if client_ids.iter().any(|known| known == id) => {}
                ProviderChange::AddClientId(id) => client_ids.push(id.to_owned()),
                ProviderChange::RemoveClientId(id) => client_ids.retain(|known| known != id),
                ProviderChange::SetThumbprints(new) => *thumbprints = new.to_vec(),
            }
            validate_lists(client_ids, thumbprints)
        };
        let target = EntityKind::Provider.named(provider);
        self.edit(actor, (action, target), &KeyValues::new(), &edit).await.map(drop)
    }
}
