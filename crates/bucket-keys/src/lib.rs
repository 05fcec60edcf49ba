//! The keys that wrap the data keys of objects.
