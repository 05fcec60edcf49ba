//! What an unlocked machine holds in memory.

use keys::Keyring;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use zeroize::Zeroizing;

use crate::EpochSecrets;

/// The keyring, and the epochs that open it. Its JSON is secret: it is stored only sealed, and sent only under TLS.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KeyBundle {
    /// The keyring.
    #[serde(serialize_with = "write_keyring", deserialize_with = "read_keyring")]
    pub keyring: Keyring,
    /// The oldest first.
    #[serde(deserialize_with = "read_epochs")]
    pub epochs: Vec<EpochSecrets>,
}

fn write_keyring<S: Serializer>(keyring: &Keyring, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(&keyring.to_text())
}

fn read_keyring<'de, D: Deserializer<'de>>(from: D) -> Result<Keyring, D::Error> {
    Keyring::parse(&Zeroizing::new(String::deserialize(from)?)).map_err(de::Error::custom)
}

/// A machine writes its shares from these, so a flipped bit in a peer's memory must not get that far.
fn read_epochs<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<EpochSecrets>, D::Error> {
    let mut epochs = Vec::<EpochSecrets>::deserialize(from)?;
    epochs.retain(EpochSecrets::is_consistent);
    Ok(epochs)
}
