//! Prices, and the costs of usage.
