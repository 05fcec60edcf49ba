//! Delivery of usage, costs and load to outside sinks.
