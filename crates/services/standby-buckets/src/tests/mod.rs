//! Two engines on simulated disks, and a line that loses, repeats and delays calls. The judge is what clients read.

mod following;
mod keeping;
mod line;
mod losses;
mod model;
mod ordering;
mod own_data;
mod pair;
mod site;
mod view;
