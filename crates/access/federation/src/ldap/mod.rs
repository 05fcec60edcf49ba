//! Checks a user's password against an LDAP directory and finds the user's groups. Each login has a connection of its own.

mod ber;
mod connection;
mod filter;
mod options;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use outbound::saved::plain_text;
use outbound::{Endpoint, OutboundClient, OutboundStream};
use runtime::disk::Disk;
use runtime::{Clock, timeout};
use tenancy::account::Tenant;
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

use self::connection::{FoundEntry, LdapConnection};
use self::filter::FilterValues;
pub use self::options::LdapOptions;

/// The time for a whole login, with the wait for its turn.
const DEADLINE: Duration = Duration::from_secs(10);
const CONNECTIONS_MAX: usize = 16;
const NAME_MAX_BYTES: usize = 256;
const PASSWORD_MAX_BYTES: usize = 1024;
/// Result codes of a bind that judge the user: locked, unknown, without a password, wrong password, not permitted, disabled.
const REJECTIONS: [usize; 6] = [19, 32, 48, 49, 50, 53];

type Connection = LdapConnection<Box<dyn OutboundStream>>;

/// The directory proved no identity.
#[derive(Debug, thiserror::Error)]
pub enum LdapError {
    /// The operator's settings are wrong.
    #[error("the LDAP settings cannot be used: {0}")]
    Settings(String),
    /// The client must not learn which of the two is wrong.
    #[error("The LDAP user name or password is wrong")]
    Rejected,
    /// The directory failed or did not answer.
    #[error("The LDAP server did not complete the login; the server's log has the cause")]
    Unavailable,
}

/// A user whose password the directory has accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryUser {
    /// The name as the directory has it, in lower case.
    pub name: String,
    /// The distinguished name.
    pub dn: String,
    /// The names of the user's groups, after `ldap-group-map`.
    pub groups: Vec<String>,
}

struct DirectorySearch {
    base: String,
    filter: String,
    attribute: String,
}

impl DirectorySearch {
    /// `kind` is the middle word of its flags.
    fn new(kind: &str, base: Option<&str>, filter: &str, attribute: &str) -> Result<Self, String> {
        let base = base.ok_or(format!("set `ldap-{kind}-base`"))?.to_owned();
        let names_user = filter.contains("%s") || (kind == "group" && filter.contains("%d"));
        if !names_user || filter::encode(filter, FilterValues::default()).is_none() {
            return Err(format!(
                "`ldap-{kind}-filter` must be a filter that names the user, like (uid=%s)"
            ));
        }
        Ok(Self { base, filter: filter.to_owned(), attribute: attribute.to_owned() })
    }

    async fn run(
        &self,
        on: &mut Connection,
        values: FilterValues<'_>,
    ) -> io::Result<Vec<FoundEntry>> {
        let filter = filter::encode(&self.filter, values).ok_or(io::ErrorKind::InvalidInput)?;
        on.search(&self.base, filter, &self.attribute).await
    }
}

/// The operator's directory.
pub struct LdapDirectory {
    /// The tenant that its users act in.
    pub tenant: Tenant,
    endpoint: Endpoint,
    uses_starttls: bool,
    /// Both are empty for anonymous searches.
    bind: (String, Zeroizing<Vec<u8>>),
    users: DirectorySearch,
    groups: DirectorySearch,
    group_map: Vec<(String, String)>,
    client: OutboundClient,
    clock: Arc<dyn Clock>,
    turns: Semaphore,
}

impl LdapDirectory {
    /// `None` when the operator has configured none.
    pub(crate) fn new(
        options: &LdapOptions,
        client: &OutboundClient,
        disk: &dyn Disk,
        clock: &Arc<dyn Clock>,
    ) -> Result<Option<Self>, LdapError> {
        let build = |url: &str| -> Result<Self, String> {
            let (endpoint, uses_starttls) = parse_url(url, !options.ldap_no_starttls)
                .ok_or("`ldap-url` must be ldaps://HOST[:PORT] or ldap://HOST[:PORT]")?;
            client.guard().check(&endpoint).map_err(|error| error.to_string())?;
            let bind = match (&options.ldap_bind_dn, &options.ldap_bind_password_file) {
                (None, None) => Default::default(),
                (Some(dn), Some(path)) => {
                    let password = read_password(disk, path);
                    (dn.clone(), password.map_err(|error| format!("{}: {error}", path.display()))?)
                }
                _ => Err("set both `ldap-bind-dn` and `ldap-bind-password-file`, or neither")?,
            };
            let (base, filter) = (options.ldap_user_base.as_deref(), &options.ldap_user_filter);
            let users = DirectorySearch::new("user", base, filter, &options.ldap_user_attribute)?;
            let (base, filter) = (options.ldap_group_base.as_deref(), &options.ldap_group_filter);
            let groups =
                DirectorySearch::new("group", base, filter, &options.ldap_group_attribute)?;
            let tenant = options.ldap_tenant.clone().ok_or("set `ldap-tenant`")?;
            let (client, clock) = (client.clone(), clock.clone());
            let turns = Semaphore::new(CONNECTIONS_MAX);
            Ok(Self {
                tenant,
                endpoint,
                uses_starttls,
                bind,
                users,
                groups,
                group_map: options.ldap_group_map.clone(),
                client,
                clock,
                turns,
            })
        };
        options.ldap_url.as_deref().map(build).transpose().map_err(LdapError::Settings)
    }

    /// Checks the password of the user `name`.
    ///
    /// # Errors
    /// [`LdapError::Rejected`] or [`LdapError::Unavailable`].
    #[runtime::boxed]
    pub async fn log_in(&self, name: &str, password: &str) -> Result<DirectoryUser, LdapError> {
        // A bind without a password is anonymous and succeeds (RFC 4513, section 5.1.2); some servers end a password at NUL.
        let fits = |text: &str, max| (1..=max).contains(&text.len()) && !text.contains('\0');
        if !fits(name, NAME_MAX_BYTES) || !fits(password, PASSWORD_MAX_BYTES) {
            return Err(LdapError::Rejected);
        }
        let login = Box::pin(async {
            let _turn = self.turns.acquire().await;
            let mut connection = self.connect().await?;
            let user = self.find_and_bind(&mut connection, name, password).await?;
            connection.unbind().await;
            io::Result::Ok(user)
        });
        let ended = timeout(&*self.clock, DEADLINE, login).await;
        match ended.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into())) {
            Ok(user) => user.ok_or(LdapError::Rejected),
            Err(error) => {
                tracing::warn!(server = %self.endpoint, %error, "an LDAP login cannot be completed");
                Err(LdapError::Unavailable)
            }
        }
    }

    async fn connect(&self) -> io::Result<Connection> {
        let Self { client, endpoint, clock, .. } = self;
        let stream = if self.uses_starttls {
            let plain =
                client.guard().connect(endpoint, &**clock).await.map_err(io::Error::other)?;
            client.start_tls(endpoint, LdapConnection::new(plain).start_tls().await?).await
        } else {
            client.connect(endpoint).await
        };
        stream.map(LdapConnection::new).map_err(io::Error::other)
    }

    async fn find_and_bind(
        &self,
        connection: &mut Connection,
        name: &str,
        password: &str,
    ) -> io::Result<Option<DirectoryUser>> {
        self.bind_for_searches(connection).await?;
        let found = self.users.run(connection, FilterValues { name, dn: "" }).await?;
        let Ok([FoundEntry { dn, values }]) = <[_; 1]>::try_from(found) else { return Ok(None) };
        let result = connection.bind(&dn, password.as_bytes()).await?;
        if dn.is_empty() || REJECTIONS.contains(&result.code) {
            return Ok(None);
        }
        result.require_success("the user's bind")?;
        // A directory matches many spellings of a name, and a policy must see only one.
        let unnamed = || io::Error::other("the user lacks the attribute of `ldap-user-attribute`");
        let name = values.into_iter().min().ok_or_else(unnamed)?;
        self.bind_for_searches(connection).await?;
        let groups = self.groups.run(connection, FilterValues { name: &name, dn: &dn }).await?;
        let groups = groups.into_iter().flat_map(|group| group.values);
        let groups = groups.flat_map(|group| self.iam_groups(group)).collect();
        Ok(Some(DirectoryUser { name: lower_case(&name), dn, groups }))
    }

    async fn bind_for_searches(&self, connection: &mut Connection) -> io::Result<()> {
        let result = connection.bind(&self.bind.0, &self.bind.1).await?;
        result.require_success("the bind of `ldap-bind-dn`")
    }

    /// The IAM groups that `ldap-group-map` gives for an LDAP group, or else the group's own name.
    fn iam_groups(&self, group: String) -> Vec<String> {
        let lower = lower_case(&group);
        let entries = self.group_map.iter().filter(|(from, _)| lower_case(from) == lower);
        let mapped: Vec<_> = entries.map(|(_, to)| to.clone()).collect();
        if mapped.is_empty() { vec![group] } else { mapped }
    }
}

/// Lowers only the true capital of a letter. Unicode also lowers the Kelvin sign to `k`, which would merge two users.
fn lower_case(name: &str) -> String {
    let lower = |letter: char| letter.to_lowercase().find(|it| it.to_uppercase().eq([letter]));
    name.chars().map(|letter| lower(letter).unwrap_or(letter)).collect()
}

/// The server, and whether the connection begins with StartTLS.
fn parse_url(url: &str, wants_starttls: bool) -> Option<(Endpoint, bool)> {
    match url.trim_end_matches('/').split_once("://")? {
        ("ldaps", server) => Some((Endpoint::parse(server, 636, true).ok()?, false)),
        ("ldap", server) => {
            Some((Endpoint::parse(server, 389, wants_starttls).ok()?, wants_starttls))
        }
        _ => None,
    }
}

/// The first line of the file.
pub(crate) fn read_password(disk: &dyn Disk, path: &Path) -> io::Result<Zeroizing<Vec<u8>>> {
    let file = disk.open(path, false)?;
    let mut bytes = Zeroizing::new(vec![0; file.len()?.min(PASSWORD_MAX_BYTES as u64) as usize]);
    file.read_exact_at(&mut bytes, 0)?;
    let mut bytes = plain_text(&bytes);
    let end = bytes.iter().position(|byte| b"\r\n".contains(byte)).unwrap_or(bytes.len());
    bytes.truncate(end);
    if bytes.is_empty() { Err(io::Error::other("the file has no password")) } else { Ok(bytes) }
}

#[cfg(test)]
mod tests {
    #[test]
    fn names_are_lowered_without_merging_different_letters() {
        assert_eq!(super::lower_case("ÖMer-Я ß\u{212a}İ"), "ömer-я ß\u{212a}İ");
    }
}
