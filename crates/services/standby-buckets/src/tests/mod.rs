//! Two engines on simulated disks, and a line that loses, repeats and delays calls. The judge is what clients read.

mod following;
mod healing;
mod keeping;
mod line;
mod losses;
mod model;
mod ordering;
mod own_data;
mod pair;
mod seals;
mod site;
mod view;
