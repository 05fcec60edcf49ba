//! A tenant that is made while a server runs, with a key of its own.

use serde_json::Value;

/// See the module.
#[derive(Clone, Debug)]
pub struct Tenant {
    /// The number of its account.
    pub number: String,
    /// Public part of its access key.
    pub key: String,
    /// Secret part.
    pub secret: String,
    /// For the plain API of tables.
    pub token: String,
}

impl Tenant {
    /// From what `undercroft key create --json` printed.
    ///
    /// # Panics
    /// When it is something else.
    pub fn of(made: &Value) -> Self {
        let text = |name: &str| made[name].as_str().expect(name).to_owned();
        let called = text("tenant");
        let number = called.split(['(', ')']).nth(1).unwrap_or(&called).to_owned();
        let (key, secret) = (text("access_key_id"), text("secret_access_key"));
        Self { number, key, secret, token: text("bearer_token") }
    }

    /// What the scripts know it by.
    pub fn environment(&self) -> [(&str, &str); 4] {
        [
            ("UC_TENANT", &self.number),
            ("UC_TENANT_KEY", &self.key),
            ("UC_TENANT_SECRET", &self.secret),
            ("UC_TOKEN", &self.token),
        ]
    }
}
