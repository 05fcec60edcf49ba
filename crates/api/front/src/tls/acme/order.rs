//! One order at the CA, from the account to the issued chain.

use std::io;
use std::time::Duration;

use instant_acme::{
    Account, AccountCredentials, AuthorizationStatus, Identifier, NewAccount, NewOrder, Order,
    OrderStatus, Problem, RetryPolicy,
};
use rcgen::{CertificateParams, CertificateSigningRequest, DistinguishedName, KeyPair};

use super::challenges::Challenges;
use super::client::CaClient;
use super::{Acme, advice};
use crate::tls::TlsError;

/// How long a whole order may take; the library has no deadline for a request.
const DEADLINE: Duration = Duration::from_secs(300);

/// How the state of an order is polled.
const POLLING: RetryPolicy = RetryPolicy::new().backoff(1.5).timeout(Duration::from_secs(120));

/// With growing pauses, a validated order is given up after about half a day.
const RESUMPTIONS_MAX: u32 = 20;

const NO_SUCH_ACCOUNT: &str = "urn:ietf:params:acme:error:accountDoesNotExist";

/// Why an order gave no certificate.
#[derive(Debug, thiserror::Error)]
pub(super) enum OrderError {
    #[error("the CA refused: {0}")]
    Refused(Box<Problem>),
    #[error(
        "the CA could not validate the domains; check their DNS records, and that the CA reaches port 443 or 80"
    )]
    NotValidated,
    #[error("the CA does not offer this challenge for {0}; add or remove --acme-http-listen")]
    NoChallenge(String),
    #[error("the CA sent a certificate that does not parse or does not match the key")]
    UnusableCertificate,
    #[error("the order did not finish within {} s", DEADLINE.as_secs())]
    Late,
    #[error("{}", with_causes(.0))]
    Exchange(Box<instant_acme::Error>),
    #[error("the trusted roots cannot be read: {0}")]
    Roots(io::Error),
    #[error(transparent)]
    Local(#[from] TlsError),
}

impl OrderError {
    /// Whether the CA may have counted the order, so that a quick retry could lock the account out.
    pub(super) fn counts_against_rate_limits(&self) -> bool {
        match self {
            Self::Refused(problem) => problem.status.is_none_or(|status| status < 500),
            Self::NotValidated | Self::NoChallenge(_) | Self::UnusableCertificate => true,
            Self::Late | Self::Exchange(_) | Self::Roots(_) | Self::Local(_) => false,
        }
    }
}

impl From<instant_acme::Error> for OrderError {
    fn from(error: instant_acme::Error) -> Self {
        match error {
            instant_acme::Error::Api(problem) => Self::Refused(Box::new(problem)),
            other => Self::Exchange(Box::new(other)),
        }
    }
}

/// The HTTP client's own message does not say why a connection failed.
fn with_causes(error: &instant_acme::Error) -> String {
    let first: &dyn std::error::Error = error;
    let causes = std::iter::successors(Some(first), |error| error.source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

/// The work towards one certificate. It outlives a failed attempt: once the CA has the request for a key, it may have
/// issued the certificate, and Let's Encrypt issues only five a week for the same names.
#[derive(Default)]
pub(super) struct CertificateOrder {
    client: Option<CaClient>,
    validated: Option<ValidatedOrder>,
}

struct ValidatedOrder {
    order: Order,
    key: KeyPair,
    failures: u32,
}

impl CertificateOrder {
    /// Continues the validated order, or makes a new one. Returns the key, then the chain, as PEM.
    pub(super) async fn attempt(
        &mut self,
        acme: &Acme,
        challenges: &Challenges,
    ) -> Result<String, OrderError> {
        let steps = Box::pin(self.advance(acme, challenges));
        let ended = runtime::timeout(&*acme.shared.clock, DEADLINE, steps).await;
        let ended = ended.unwrap_or(Err(OrderError::Late));
        let is_final = ended.as_ref().err().is_none_or(OrderError::counts_against_rate_limits);
        self.validated.take_if(|validated| {
            validated.failures += 1;
            is_final || validated.failures > RESUMPTIONS_MAX
        });
        ended
    }

    /// The pause that the CA has asked for in the latest attempt.
    pub(super) fn take_asked_pause(&self) -> Duration {
        self.client.as_ref().and_then(CaClient::take_asked_pause).unwrap_or_default()
    }

    async fn advance(
        &mut self,
        acme: &Acme,
        challenges: &Challenges,
    ) -> Result<String, OrderError> {
        let ValidatedOrder { order, key, .. } = match &mut self.validated {
            Some(validated) => validated,
            empty => {
                let client = CaClient::new(acme).await.map_err(OrderError::Roots)?;
                let mut order = open_order(acme, self.client.insert(client)).await?;
                validate(&mut order, challenges).await?;
                let key = KeyPair::generate().map_err(TlsError::from)?;
                empty.insert(ValidatedOrder { order, key, failures: 0 })
            }
        };
        if order.refresh().await?.status == OrderStatus::Ready {
            order.finalize_csr(signing_request(acme, key)?.der()).await?;
        }
        Ok(key.serialize_pem() + &order.poll_certificate(&POLLING).await?)
    }
}

fn signing_request(acme: &Acme, key: &KeyPair) -> Result<CertificateSigningRequest, TlsError> {
    let mut params = CertificateParams::new(acme.options.domains.clone())?;
    params.distinguished_name = DistinguishedName::new();
    Ok(params.serialize_request(key)?)
}

/// Uses the stored account, or registers one when there is none or the CA has forgotten it.
async fn open_order(acme: &Acme, client: &CaClient) -> Result<Order, OrderError> {
    let domains: Vec<_> = acme.options.domains.iter().cloned().map(Identifier::Dns).collect();
    let new_order = NewOrder::new(&domains);
    let stored = acme.shared.files.read_if_exists(&acme.account_file).await?;
    let stored = stored.and_then(|json| serde_json::from_slice::<AccountCredentials>(&json).ok());
    if let Some(credentials) = stored {
        let account = client.account().from_credentials(credentials).await?;
        // A replacement is exempt from rate limits. A CA without ARI refuses it, as does one that has an earlier one.
        if let Some(current) = acme.current().as_ref().and_then(advice::identifier) {
            match account.new_order(&NewOrder::new(&domains).replaces(current)).await {
                Err(instant_acme::Error::Api(problem))
                    if matches!(problem.status, Some(429 | 503)) =>
                {
                    return Err(OrderError::Refused(Box::new(problem)));
                }
                Err(_) => {}
                Ok(order) => return Ok(order),
            }
        }
        match account.new_order(&new_order).await {
            Err(instant_acme::Error::Api(problem))
                if problem.r#type.as_deref() == Some(NO_SUCH_ACCOUNT) => {}
            order => return Ok(order?),
        }
    }
    Ok(register(acme, client).await?.new_order(&new_order).await?)
}

async fn register(acme: &Acme, client: &CaClient) -> Result<Account, OrderError> {
    let contact = acme.options.email.as_ref().map(|email| format!("mailto:{email}"));
    let contact = contact.as_deref();
    let new_account = NewAccount {
        contact: contact.as_slice(),
        terms_of_service_agreed: true,
        only_return_existing: false,
    };
    let url = acme.options.directory_url.clone();
    let (account, credentials) = client.account().create(&new_account, url, None).await?;
    let json = serde_json::to_vec(&credentials).map_err(instant_acme::Error::from)?;
    acme.shared.files.replace(&acme.account_file, &json).await?;
    tracing::info!(account = account.id(), "registered an ACME account");
    Ok(account)
}

/// Answers the challenges that are pending, and waits for the CA's verdict.
async fn validate(order: &mut Order, challenges: &Challenges) -> Result<(), OrderError> {
    let mut authorizations = order.authorizations();
    while let Some(authorization) = authorizations.next().await {
        let mut authorization = authorization?;
        if authorization.status != AuthorizationStatus::Pending {
            continue;
        }
        let domain = authorization.identifier().to_string();
        let Some(mut challenge) = authorization.challenge(challenges.kind()) else {
            return Err(OrderError::NoChallenge(domain));
        };
        challenges.publish(domain, &challenge.token, &challenge.key_authorization())?;
        challenge.set_ready().await?;
    }
    match order.poll_ready(&POLLING).await? {
        OrderStatus::Ready => Ok(()),
        _ => Err(validation_failure(order).await),
    }
}

/// The CA reports why a validation failed in the challenge, not in the order.
async fn validation_failure(order: &mut Order) -> OrderError {
    let mut authorizations = order.authorizations();
    while let Some(Ok(mut authorization)) = authorizations.next().await {
        let Ok(state) = authorization.refresh().await else { break };
        if let Some(problem) = state.challenges.iter().find_map(|tried| tried.error.clone()) {
            return OrderError::Refused(Box::new(problem));
        }
    }
    OrderError::NotValidated
}
