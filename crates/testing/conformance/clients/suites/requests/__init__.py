"""Request handling that all APIs share: TLS, dialects, limits and malformed input."""
