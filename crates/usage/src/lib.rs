//! What each tenant stores and requests, now and by the hour.

pub mod model;
