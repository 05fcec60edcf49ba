//! The store of one drive, from outside: one program, so that everything is linked once.

mod alone;
mod check;
mod checkpoint;
mod codec;
mod common;
mod compact;
mod damage;
mod faults;
mod formats;
mod groups;
mod hang;
mod loss;
mod power_cut;
mod prepared;
mod probe;
mod scrub;
mod seeks;
mod store;
mod walk;
