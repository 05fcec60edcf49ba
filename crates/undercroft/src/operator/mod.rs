//! The operators' commands.

mod command;
mod desk;
mod show;
mod tenants;

pub(crate) use command::{
    ClassCommand, ClockCommand, DriveCommand, JoinArgs, NodeCommand, StatusArgs, TokenCommand,
    UpgradeCommand, join,
};
pub(crate) use desk::{Desk, Fleet};
pub(crate) use tenants::{KeyCommand, TenantCommand};
