//! Real clients, disks and machines against the real binary: one program, so that everything is linked once.

mod admin_api;
mod boto3;
mod clients;
mod clocks;
mod cluster;
mod drive_loss;
mod durability_kill;
mod failing_disks;
mod full_disk;
mod fuzz_smoke;
mod hanging_disks;
mod hostile;
mod lifecycle;
mod loss_and_rot;
mod machines;
mod many_machines;
mod metadata;
mod migration;
mod network;
mod outside;
mod reencode;
mod request_pipeline;
mod survival;
mod tables;
mod tls;
mod traces;
