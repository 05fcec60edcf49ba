//! The seal of an object or an upload, inside its record.

/// Opens the bytes of an object, together with a key that is not among the records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seal {
    /// Selects the frame key.
    pub id: u128,
    /// The wrapped data key.
    pub wrapped: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Wire {
    #[prost(bytes = "vec", tag = "1")]
    id: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    wrapped: Vec<u8>,
}

impl Seal {
    pub(super) fn to_wire(&self) -> Wire {
        Wire { id: self.id.to_be_bytes().to_vec(), wrapped: self.wrapped.clone() }
    }

    pub(super) fn from_wire(wire: Wire) -> Option<Self> {
        Some(Self { id: u128::from_be_bytes(wire.id.try_into().ok()?), wrapped: wire.wrapped })
    }
}
