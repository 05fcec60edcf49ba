//! How a status says that no leader holds a lease.
//!
//! The message that brings a status to a process without a replica has no field for [`KvStatus::refuses_writes`], and its
//! form is released. So the trouble of a member carries the lapse, in the words that release 0.4 uses too.

use crate::{KvStatus, MemberState, MemberStatus};

const LAPSE: &str = "writes fail, because no leader gets timely answers from a majority";

impl KvStatus {
    /// Records that writes fail because no leader holds a lease, and the `cause` if it is known.
    pub fn add_lapse(&mut self, cause: Option<&str>) {
        self.refuses_writes = true;
        let why = cause.map_or_else(|| LAPSE.to_owned(), |cause| format!("{LAPSE}: {cause}"));
        // A lack of room is recognised by its exact words, so that trouble must stay as it is.
        let members = self.members.iter_mut().filter(|member| !member.is_out_of_room());
        let rank = |member: &&mut MemberStatus| {
            (member.trouble.is_some(), member.state != MemberState::Leader)
        };
        let Some(member) = members.min_by_key(rank) else { return };
        member.trouble = Some(match member.trouble.take() {
            Some(trouble) => format!("{trouble}; {why}"),
            None => why,
        });
    }
}

impl MemberStatus {
    /// Whether [`KvStatus::add_lapse`] has chosen this member.
    pub(crate) fn shows_lapse(&self) -> bool {
        self.trouble.as_ref().is_some_and(|trouble| trouble.contains(LAPSE))
    }
}
