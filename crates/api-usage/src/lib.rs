//! A tenant's own usage and costs over HTTP.
