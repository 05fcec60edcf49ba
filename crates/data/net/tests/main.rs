//! Transport between machines, from outside: one program, so that everything is linked once.

mod gossip;
mod line;
mod local;
mod probe;
mod remote;
mod services;
