//! The pages, one folder for each section. A new section is a folder, a line here and an entry of the menu in `layout.html`.

mod access;
mod buckets;
mod cluster;
mod moments;
mod objects;
mod queues;
mod sign_in;
mod tables;
mod tags;
mod usage;

use crate::routes::MenuSection;

pub(crate) static SECTIONS: &[&MenuSection] = &[
    &sign_in::SECTION,
    &buckets::SECTION,
    &objects::SECTION,
    &tables::SECTION,
    &queues::SECTION,
    &access::SECTION,
    &usage::SECTION,
    &cluster::SECTION,
];
