//! The flags for the LDAP directory.

use std::path::PathBuf;

use tenancy::account::Tenant;

/// The flags for AssumeRoleWithLDAPIdentity.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct LdapOptions {
    /// The directory for AssumeRoleWithLDAPIdentity: ldaps://HOST:PORT, or ldap://HOST:PORT with StartTLS
    #[arg(long, value_name = "URL", env = "UNDERCROFT_LDAP_URL")]
    pub(super) ldap_url: Option<String>,

    /// Sends passwords to an ldap:// server in the clear; --allow-outbound must list the server
    #[arg(long, env = "UNDERCROFT_LDAP_NO_STARTTLS")]
    pub(super) ldap_no_starttls: bool,

    /// The tenant that LDAP users act in, by name or number
    #[arg(long, value_name = "TENANT", env = "UNDERCROFT_LDAP_TENANT")]
    pub(super) ldap_tenant: Option<Tenant>,

    /// The account that searches the directory; without it, searches are anonymous
    #[arg(long, value_name = "DN", env = "UNDERCROFT_LDAP_BIND_DN")]
    pub(super) ldap_bind_dn: Option<String>,

    /// The file with that account's password
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_LDAP_BIND_PASSWORD_FILE")]
    pub(super) ldap_bind_password_file: Option<PathBuf>,

    /// The subtree that has the users
    #[arg(long, value_name = "DN", env = "UNDERCROFT_LDAP_USER_BASE")]
    pub(super) ldap_user_base: Option<String>,

    /// Finds one user; %s is the name that the client sent
    #[arg(
        long,
        value_name = "FILTER",
        env = "UNDERCROFT_LDAP_USER_FILTER",
        default_value = "(uid=%s)"
    )]
    pub(super) ldap_user_filter: String,

    /// The attribute with a user's name
    #[arg(
        long,
        value_name = "NAME",
        env = "UNDERCROFT_LDAP_USER_ATTRIBUTE",
        default_value = "uid"
    )]
    pub(super) ldap_user_attribute: String,

    /// The subtree that has the groups
    #[arg(long, value_name = "DN", env = "UNDERCROFT_LDAP_GROUP_BASE")]
    pub(super) ldap_group_base: Option<String>,

    /// Finds a user's groups; %d is the user's DN, %s its name
    #[arg(
        long,
        value_name = "FILTER",
        env = "UNDERCROFT_LDAP_GROUP_FILTER",
        default_value = "(member=%d)"
    )]
    pub(super) ldap_group_filter: String,

    /// The attribute with a group's name; its members get the policies of the IAM group of that name
    #[arg(
        long,
        value_name = "NAME",
        env = "UNDERCROFT_LDAP_GROUP_ATTRIBUTE",
        default_value = "cn"
    )]
    pub(super) ldap_group_attribute: String,

    /// Gives an LDAP group the policies of an IAM group of another name, as in "S3 Admins=admins". Repeatable, or with commas
    #[arg(long, value_name = "LDAP=IAM", env = "UNDERCROFT_LDAP_GROUP_MAP", value_delimiter = ',', value_parser = group_pair)]
    pub(super) ldap_group_map: Vec<(String, String)>,
}

fn group_pair(text: &str) -> Result<(String, String), &'static str> {
    let pair =
        text.rsplit_once('=').map(|(from, to)| (from.trim().to_owned(), to.trim().to_owned()));
    pair.filter(|(from, to)| !from.is_empty() && !to.is_empty() && !to.contains(' '))
        .ok_or("give the LDAP group, `=` and the IAM group, as in \"S3 Admins=admins\"")
}
