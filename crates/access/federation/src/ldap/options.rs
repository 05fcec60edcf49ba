//! The flags for the LDAP directory.

use std::path::PathBuf;

use tenancy::account::Tenant;

/// The flags for AssumeRoleWithLDAPIdentity.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct LdapOptions {
    /// LDAP server for AssumeRoleWithLDAPIdentity.
    ///
    /// Use ldaps://HOST:PORT, or ldap://HOST:PORT for StartTLS.
    #[arg(long, value_name = "URL", env = "UNDERCROFT_LDAP_URL")]
    pub(super) ldap_url: Option<String>,

    /// Send passwords to an ldap:// server unencrypted.
    ///
    /// --allow-outbound must list the server.
    #[arg(long, env = "UNDERCROFT_LDAP_NO_STARTTLS")]
    pub(super) ldap_no_starttls: bool,

    /// Tenant of LDAP users, by name or account id.
    #[arg(long, value_name = "TENANT", env = "UNDERCROFT_LDAP_TENANT")]
    pub(super) ldap_tenant: Option<Tenant>,

    /// DN that searches the directory. [default: anonymous]
    #[arg(long, value_name = "DN", env = "UNDERCROFT_LDAP_BIND_DN")]
    pub(super) ldap_bind_dn: Option<String>,

    /// File with the password of --ldap-bind-dn.
    #[arg(long, value_name = "FILE", env = "UNDERCROFT_LDAP_BIND_PASSWORD_FILE")]
    pub(super) ldap_bind_password_file: Option<PathBuf>,

    /// Subtree to search for users.
    #[arg(long, value_name = "DN", env = "UNDERCROFT_LDAP_USER_BASE")]
    pub(super) ldap_user_base: Option<String>,

    /// Filter that finds one user; %s is the login name.
    #[arg(
        long,
        value_name = "FILTER",
        env = "UNDERCROFT_LDAP_USER_FILTER",
        default_value = "(uid=%s)"
    )]
    pub(super) ldap_user_filter: String,

    /// Attribute with a user's name.
    #[arg(
        long,
        value_name = "NAME",
        env = "UNDERCROFT_LDAP_USER_ATTRIBUTE",
        default_value = "uid"
    )]
    pub(super) ldap_user_attribute: String,

    /// Subtree to search for groups.
    #[arg(long, value_name = "DN", env = "UNDERCROFT_LDAP_GROUP_BASE")]
    pub(super) ldap_group_base: Option<String>,

    /// Filter that finds a user's groups; %d is its DN, %s its name.
    #[arg(
        long,
        value_name = "FILTER",
        env = "UNDERCROFT_LDAP_GROUP_FILTER",
        default_value = "(member=%d)"
    )]
    pub(super) ldap_group_filter: String,

    /// Attribute with a group's name.
    ///
    /// Members get the policies of the IAM group with that name.
    #[arg(
        long,
        value_name = "NAME",
        env = "UNDERCROFT_LDAP_GROUP_ATTRIBUTE",
        default_value = "cn"
    )]
    pub(super) ldap_group_attribute: String,

    /// Map an LDAP group to an IAM group, as in "S3 Admins=admins".
    #[arg(long, value_name = "LDAP=IAM", env = "UNDERCROFT_LDAP_GROUP_MAP", value_delimiter = ',', value_parser = group_pair)]
    pub(super) ldap_group_map: Vec<(String, String)>,
}

fn group_pair(text: &str) -> Result<(String, String), &'static str> {
    let pair =
        text.rsplit_once('=').map(|(from, to)| (from.trim().to_owned(), to.trim().to_owned()));
    pair.filter(|(from, to)| !from.is_empty() && !to.is_empty() && !to.contains(' '))
        .ok_or("give the LDAP group, `=` and the IAM group, as in \"S3 Admins=admins\"")
}
