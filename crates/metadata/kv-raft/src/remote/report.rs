//! How a [`Report`] stands in a message, version 1.
//!
//! ```text
//! report    spots: count, each: drive (8), node (8), place: bytes, holds
//!           lost: count, each: replica id (16), why: bytes
//!           known: count, each: replica id (16), term (8), entry (8)
//!           make: count, drives (8 each)
//!           voters: 0 | 1 as of entry (8), count, replica ids (16 each)
//! holds     1 open: id (16), applied: 0 | 1 entry (8), well (1), room: 0 | 1 bytes (8), taken up: 0 | 1 bytes (8)
//!           2 closed: id (16) · 3 foreign · 4 nothing: may be filled (1), ready (1), set aside: count, incarnations (8 each)
//!           5 unclear
//! ```

use bytes::BufMut as _;
use kv::codec::{In, Out};
use types::{DriveId, NodeId};

use super::super::census::{Holds, Report, Running, Spot};
use super::super::fence::Claim;
use super::super::ids::ReplicaNode;
use super::message::{read_replica, write_replica};

pub(super) fn write_report(out: &mut Out, report: &Report) {
    out.count(report.spots.len());
    for Spot { drive, node, holds } in &report.spots {
        out.0.put_u64(drive.get());
        out.0.put_u64(node.node.get());
        out.bytes(node.place.as_bytes());
        write_holds(out, holds);
    }
    out.count(report.lost.len());
    for (id, why) in &report.lost {
        write_replica(out, *id);
        out.bytes(why.as_bytes());
    }
    out.count(report.known.len());
    for Claim { id, term, index } in &report.known {
        write_replica(out, *id);
        out.0.put_u64(*term);
        out.0.put_u64(*index);
    }
    out.count(report.make.len());
    report.make.iter().for_each(|drive| out.0.put_u64(drive.get()));
    write_perhaps(out, report.voters.as_ref().map(|(as_of, _)| *as_of));
    if let Some((_, voters)) = &report.voters {
        out.count(voters.len());
        voters.iter().for_each(|id| write_replica(out, *id));
    }
}

fn write_holds(out: &mut Out, holds: &Holds) {
    match holds {
        Holds::Open(running) => {
            out.0.put_u8(1);
            write_replica(out, running.id);
            write_perhaps(out, running.applied);
            out.0.put_u8(u8::from(running.is_well));
            write_perhaps(out, running.room);
            write_perhaps(out, running.disk_bytes);
        }
        Holds::Closed(id) => {
            out.0.put_u8(2);
            write_replica(out, *id);
        }
        Holds::Foreign => out.0.put_u8(3),
        Holds::Nothing { may_fill, is_ready, aside } => {
            out.0.put_u8(4);
            out.0.put_u8(u8::from(*may_fill));
            out.0.put_u8(u8::from(*is_ready));
            out.count(aside.len());
            aside.iter().for_each(|incarnation| out.0.put_u64(*incarnation));
        }
        Holds::Unclear => out.0.put_u8(5),
    }
}

fn write_perhaps(out: &mut Out, number: Option<u64>) {
    out.0.put_u8(u8::from(number.is_some()));
    if let Some(number) = number {
        out.0.put_u64(number);
    }
}

pub(super) fn read_report(input: &mut In) -> Option<Report> {
    let known = |input: &mut In| {
        Some(Claim { id: read_replica(input)?, term: input.u64()?, index: input.u64()? })
    };
    Some(Report {
        spots: input.all(read_spot)?,
        lost: input.all(|input| Some((read_replica(input)?, input.text()?)))?.into_iter().collect(),
        known: input.all(known)?,
        make: input.all(|input| input.u64().map(DriveId::new))?,
        voters: match read_perhaps(input)? {
            Some(as_of) => Some((as_of, input.all(read_replica)?)),
            None => None,
        },
    })
}

fn read_spot(input: &mut In) -> Option<Spot> {
    let (drive, node) = (DriveId::new(input.u64()?), NodeId::new(input.u64()?));
    let node = ReplicaNode { node, place: input.text()? };
    Some(Spot { drive, node, holds: read_holds(input)? })
}

fn read_holds(input: &mut In) -> Option<Holds> {
    Some(match input.u8()? {
        1 => Holds::Open(Running {
            id: read_replica(input)?,
            applied: read_perhaps(input)?,
            is_well: input.flag()?,
            room: read_perhaps(input)?,
            disk_bytes: read_perhaps(input)?,
        }),
        2 => Holds::Closed(read_replica(input)?),
        3 => Holds::Foreign,
        4 => Holds::Nothing {
            may_fill: input.flag()?,
            is_ready: input.flag()?,
            aside: input.all(In::u64)?,
        },
        5 => Holds::Unclear,
        _ => return None,
    })
}

fn read_perhaps(input: &mut In) -> Option<Option<u64>> {
    Some(match input.flag()? {
        true => Some(input.u64()?),
        false => None,
    })
}
