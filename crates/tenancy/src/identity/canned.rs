//! The policies that every tenant can attach without writing JSON.

/// A policy that the program has built in. Its ARN is `arn:aws:iam::aws:policy/NAME`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CannedPolicy {
    /// Its name.
    pub name: &'static str,
    /// Its document.
    pub text: &'static str,
}

impl CannedPolicy {
    /// Its ARN.
    pub fn arn(&self) -> String {
        format!("arn:aws:iam::aws:policy/{}", self.name)
    }
}

/// All of them.
pub const ALL: &[CannedPolicy] = &[CannedPolicy {
    name: "admin",
    text: r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"*","Resource":"*"}]}"#,
}];

/// The policy of this name.
pub fn find(name: &str) -> Option<&'static CannedPolicy> {
    ALL.iter().find(|policy| policy.name == name)
}
