"""Clients of the console, with and without a browser."""
