//! The expiry, policy and id that a form gives a new key. MinIO calls such a key a service account.

use iam::{EntityKind, IamError, KeyWrite};
use tenancy::AccessKey;
use tenancy::access_keys::KeySettings;
use tenancy::action::iam::IamAction;
use types::{AccessKeyId, UnixMillis};

use super::documents;
use super::grants::ChosenGrant;
use crate::pages::moments;
use crate::problem::Problem;
use crate::visit::Visit;

const DAY_MS: u64 = 86_400_000;

#[derive(Default, PartialEq)]
pub(super) struct KeyChoices {
    id: Option<AccessKeyId>,
    expires_at: Option<UnixMillis>,
    policy: Option<String>,
}

impl KeyChoices {
    /// `None` if the form asks for an ordinary key.
    pub(super) async fn posted(visit: &Visit) -> Result<Option<Self>, Problem> {
        let id = visit.form.optional("id").map(AccessKeyId::new).transpose();
        let rule = "Use 3 to 128 letters, digits and the signs _ - . @ +, without spaces.";
        let choices = Self {
            id: id.map_err(|_| Problem::invalid(rule).at("id"))?,
            expires_at: posted_expiry(visit)?,
            policy: posted_policy(visit).await?,
        };
        Ok(Some(choices).filter(|choices| *choices != Self::default()))
    }

    /// Creates the key in one commit, so it never exists without its limits.
    pub(super) async fn create(
        self,
        visit: &Visit,
        user: Option<&str>,
        label: &str,
    ) -> Result<AccessKey, Problem> {
        let (iam, actor) = visit.iam()?;
        // `mc admin user svcacct add` needs these two as well, and the console must not allow more.
        iam.read_holder(&actor, IamAction::CreateAccessKey, None).await?;
        if let Some(name) = user {
            iam.get(&actor, EntityKind::User.named(name)).await?;
        }
        let mut key = AccessKey::random(actor.account(), &*visit.config.control.runtime.entropy);
        key.id = self.id.unwrap_or(key.id);
        let settings = KeySettings {
            secret: Some(key.secret.clone()),
            label: Some(label.to_owned()),
            is_disabled: None,
            policy: Some(self.policy),
            expires_at: Some(self.expires_at),
        };
        let target = (user, key.id.as_str());
        iam.put_key(&actor, target, &settings, KeyWrite::Create).await.map_err(blame)?;
        Ok(key)
    }
}

fn blame(error: IamError) -> Problem {
    match &error {
        IamError::MalformedPolicy(_) => Problem::from(error).at("document"),
        IamError::LimitExceeded(quota) if quota.to_lowercase().contains("policy") => {
            Problem::from(error).at("document")
        }
        IamError::AlreadyExists(_) | IamError::Validation(_) => Problem::from(error).at("id"),
        _ => error.into(),
    }
}

fn posted_expiry(visit: &Visit) -> Result<Option<UnixMillis>, Problem> {
    let now = visit.now();
    match visit.form.text("expiry") {
        "" | "never" => Ok(None),
        "time" => match moments::posted(&visit.form, "time")? {
            Some(time) if time > now => Ok(Some(time)),
            _ => Err(Problem::invalid("Choose a time in the future.").at("time")),
        },
        days => {
            let days = days.parse::<u16>().ok().filter(|days| *days > 0);
            let days = days.ok_or_else(|| Problem::invalid("Choose one of these.").at("expiry"))?;
            Ok(Some(UnixMillis(now.floor_to_second().0 + u64::from(days) * DAY_MS)))
        }
    }
}

async fn posted_policy(visit: &Visit) -> Result<Option<String>, Problem> {
    let unknown = || Problem::invalid("Choose one of these.").at("grant");
    match visit.form.text("grant") {
        "" | "all" => Ok(None),
        "written" => documents::posted(visit).map(Some),
        _ => match ChosenGrant::posted(visit).await? {
            ChosenGrant::Inline { text, .. } => Ok(Some(text)),
            ChosenGrant::Nothing | ChosenGrant::Managed(_) => Err(unknown()),
        },
    }
}
