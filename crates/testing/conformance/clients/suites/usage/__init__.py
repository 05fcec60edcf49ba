"""Usage, quotas, costs and reports."""
