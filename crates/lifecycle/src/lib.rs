//! Lifecycle rules: their validation, and the action that they ask for a version. Pure.
