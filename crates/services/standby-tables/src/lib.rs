//! Keeps the tables of a standby site equal to those of its primary.
