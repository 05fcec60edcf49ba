//! The passwords with which users sign in to the console: AWS's login profiles.

use std::num::NonZeroU32;
use std::time::Duration;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::pbkdf2::{self, PBKDF2_HMAC_SHA256};
use runtime::{BlockingPool, Claimant, FairSemaphore, Runtime};
use tenancy::Secret;
use tenancy::action::iam::IamAction;
use tenancy::identity::{LoginProfile, User};
use types::{UnixMillis, hex};

use crate::transaction::Transaction;
use crate::{Actor, Iam, IamError, IamResult, IdentityRecord, KeyHolder};

/// OWASP's advice for PBKDF2 with HMAC-SHA-256.
const ROUNDS: NonZeroU32 = NonZeroU32::new(600_000).expect("not zero");
/// Sign-ins never take more cores than this from the data.
const HASHES_AT_ONCE: usize = 2;
const HASH_WAIT: Duration = Duration::from_secs(10);

/// A user's password as callers see it.
#[derive(Clone, Debug)]
pub struct PasswordInfo {
    /// The user's name.
    pub user: String,
    /// The time at which the user first got a password.
    pub created_at: UnixMillis,
    /// Whether the user must choose another password to sign in.
    pub needs_reset: bool,
}

/// The fields of a login profile to set; `None` keeps one.
#[derive(Clone, Copy)]
pub struct PasswordChange<'a> {
    /// The new password.
    pub password: Option<&'a str>,
    /// See [`PasswordInfo::needs_reset`].
    pub needs_reset: Option<bool>,
}

/// Refuses a password that no user may have. As NIST advises, only the length counts.
pub fn validate_password(password: &str) -> IamResult<()> {
    if (8..=128).contains(&password.chars().count()) {
        return Ok(());
    }
    Err(IamError::PasswordPolicy("A password must have 8 to 128 characters.".to_owned()))
}

/// Hashes passwords off the async threads, a few at a time.
#[derive(Clone)]
pub(crate) struct PasswordHasher {
    runtime: Runtime,
    turns: FairSemaphore,
    threads: BlockingPool,
}

impl PasswordHasher {
    pub(crate) fn new(runtime: Runtime) -> Self {
        let threads = BlockingPool::new(runtime.clock.clone(), HASHES_AT_ONCE);
        Self { runtime, turns: FairSemaphore::new(HASHES_AT_ONCE), threads }
    }

    async fn hash(
        &self,
        claimant: Claimant,
        password: &str,
        (salt, rounds): (&str, NonZeroU32),
    ) -> IamResult<String> {
        let busy =
            || IamError::Unavailable("Too many passwords are being checked: try again.".into());
        let turn = self.turns.acquire(claimant, 1);
        let turn =
            runtime::timeout(&*self.runtime.clock, HASH_WAIT, turn).await.ok_or_else(busy)?;
        let (password, salt) = (Secret::new(password), salt.to_owned());
        // The thread keeps the turn, also after its client has left.
        let hashed = self.threads.run(move || {
            let (mut hash, password) = ([0; 32], password.expose().as_bytes());
            pbkdf2::derive(PBKDF2_HMAC_SHA256, rounds, salt.as_bytes(), password, &mut hash);
            drop(turn);
            hex::encode(&hash)
        });
        hashed.await.map_err(|_| busy())
    }

    /// Takes as long without a profile, so that the time does not tell which users exist.
    pub(crate) async fn is_right(
        &self,
        claimant: Claimant,
        profile: Option<&LoginProfile>,
        password: &str,
    ) -> IamResult<bool> {
        let recipe = profile.map_or(("no such user", ROUNDS), |it| (it.salt.as_str(), it.rounds));
        let hash = self.hash(claimant, password, recipe).await?;
        Ok(profile
            .is_some_and(|it| verify_slices_are_equal(it.hash.as_bytes(), hash.as_bytes()).is_ok()))
    }

    async fn profile(&self, claimant: Claimant, password: &str) -> IamResult<LoginProfile> {
        validate_password(password)?;
        let salt = format!("{:032x}", self.runtime.entropy.u128());
        let hash = self.hash(claimant, password, (&salt, ROUNDS)).await?;
        let created_at_ms = self.runtime.clock.now();
        Ok(LoginProfile { rounds: ROUNDS, salt, hash, created_at_ms, needs_reset: false })
    }
}

fn missing(user: &User) -> IamError {
    IamError::NoSuchEntity(format!("Login Profile for User {} cannot be found.", user.head.name))
}

fn describe(user: &User) -> IamResult<PasswordInfo> {
    let profile = user.password.as_ref().ok_or_else(|| missing(user))?;
    let (created_at, needs_reset) = (profile.created_at_ms, profile.needs_reset);
    Ok(PasswordInfo { user: user.head.name.clone(), created_at, needs_reset })
}

impl Iam {
    /// GetLoginProfile. Here and below, no `user` means the caller.
    #[runtime::boxed]
    pub async fn login_profile(
        &self,
        actor: &Actor,
        user: Option<&str>,
    ) -> IamResult<PasswordInfo> {
        describe(&self.begin(actor).await?.user(IamAction::GetLoginProfile, user).await?)
    }

    /// CreateLoginProfile.
    #[runtime::boxed]
    pub async fn create_login_profile(
        &self,
        actor: &Actor,
        user: Option<&str>,
        password: &str,
        needs_reset: bool,
    ) -> IamResult<PasswordInfo> {
        self.retry(actor, &|| {
            Box::pin(async move {
                let tx = self.begin(actor).await?;
                let mut user = tx.user(IamAction::CreateLoginProfile, user).await?;
                if user.password.is_some() {
                    let message =
                        format!("Login Profile for user {} already exists.", user.head.name);
                    return Err(IamError::AlreadyExists(message));
                }
                tx.require_format_3().await?;
                let profile = self.hasher.profile(Claimant::Tenant(tx.account), password).await?;
                user.password = Some(LoginProfile { needs_reset, ..profile });
                let info = describe(&user)?;
                Ok(tx.commit_user(user).await?.map(|()| info))
            })
        })
        .await
    }

    /// UpdateLoginProfile. A new password ends the logins of the old one.
    #[runtime::boxed]
    pub async fn update_login_profile<'a>(
        &'a self,
        actor: &Actor,
        user: Option<&str>,
        change: PasswordChange<'a>,
    ) -> IamResult<()> {
        self.retry(actor, &|| {
            Box::pin(async move {
                let tx = self.begin(actor).await?;
                let user = tx.user(IamAction::UpdateLoginProfile, user).await?;
                tx.commit_password(user, change).await
            })
        })
        .await
    }

    /// DeleteLoginProfile. It ends the logins of the password.
    #[runtime::boxed]
    pub async fn delete_login_profile(&self, actor: &Actor, user: Option<&str>) -> IamResult<()> {
        self.retry(actor, &|| {
            Box::pin(async move {
                let tx = self.begin(actor).await?;
                let mut user = tx.user(IamAction::DeleteLoginProfile, user).await?;
                user.password.take().ok_or_else(|| missing(&user))?;
                tx.commit_user(user).await
            })
        })
        .await
    }

    /// ChangePassword, which a user may call unless a policy denies it. The caller paces the attempts.
    #[runtime::boxed]
    pub async fn change_password(&self, actor: &Actor, old: &str, new: &str) -> IamResult<()> {
        let user = self.begin(actor).await?.user(IamAction::ChangePassword, None).await?;
        let profile = user.password.as_ref().ok_or_else(|| missing(&user))?;
        if !self.hasher.is_right(Claimant::Tenant(actor.account()), Some(profile), old).await? {
            return Err(IamError::WrongPassword);
        }
        self.replace_password(actor, &user, old, new).await
    }

    /// Replaces the password that `proven` has and its owner has just given, unless it has changed meanwhile.
    pub(crate) async fn replace_password(
        &self,
        actor: &Actor,
        proven: &User,
        old: &str,
        new: &str,
    ) -> IamResult<()> {
        if old == new {
            return Err(IamError::PasswordPolicy(
                "The new password must differ from the old one.".into(),
            ));
        }
        self.retry(actor, &|| {
            Box::pin(async move {
                let tx = self.begin(actor).await?;
                let user =
                    tenancy::identity::find::<User>(&*self.kv, tx.account, &proven.head.id).await?;
                let user = user.filter(|user| user.password == proven.password);
                let change = PasswordChange { password: Some(new), needs_reset: Some(false) };
                tx.commit_password(user.ok_or(IamError::WrongPassword)?, change).await
            })
        })
        .await
    }

    /// Whether a user has a password.
    #[runtime::boxed]
    pub async fn has_password(&self, actor: &Actor, user: &str) -> IamResult<bool> {
        let user = self.begin(actor).await?.user(IamAction::GetLoginProfile, Some(user)).await?;
        Ok(user.password.is_some())
    }

    /// Creates or replaces a user's password, with the permission of the operation that fits.
    #[runtime::boxed]
    pub async fn set_password(&self, actor: &Actor, user: &str, password: &str) -> IamResult<()> {
        let found = tenancy::identity::find_named::<User>(&*self.kv, actor.account(), user).await?;
        if found.is_none_or(|found| found.password.is_none()) {
            return self.create_login_profile(actor, Some(user), password, false).await.map(drop);
        }
        let change = PasswordChange { password: Some(password), needs_reset: Some(false) };
        self.update_login_profile(actor, Some(user), change).await
    }

    /// Removes a user's password.
    #[runtime::boxed]
    pub async fn remove_password(&self, actor: &Actor, user: &str) -> IamResult<()> {
        self.delete_login_profile(actor, Some(user)).await
    }
}

impl Transaction<'_> {
    /// Finds a user or the calling user, and authorises `action` on it.
    async fn user(&self, action: IamAction, name: Option<&str>) -> IamResult<User> {
        if let KeyHolder::User(identity) = self.key_holder(action, name).await?
            && let IdentityRecord::User(user) = identity.record
        {
            return Ok(user);
        }
        Err(IamError::Validation("Only IAM users have passwords; root signs in with a key.".into()))
    }

    async fn commit_user(mut self, user: User) -> IamResult<Option<()>> {
        self.put(&IdentityRecord::User(user))?;
        self.commit().await
    }

    async fn commit_password(
        self,
        mut user: User,
        change: PasswordChange<'_>,
    ) -> IamResult<Option<()>> {
        let old = user.password.take().ok_or_else(|| missing(&user))?;
        let (created_at_ms, needs_reset) =
            (old.created_at_ms, change.needs_reset.unwrap_or(old.needs_reset));
        let profile = match change.password {
            Some(password) => {
                self.iam.hasher.profile(Claimant::Tenant(self.account), password).await?
            }
            None => old,
        };
        user.password = Some(LoginProfile { created_at_ms, needs_reset, ..profile });
        self.commit_user(user).await
    }
}
