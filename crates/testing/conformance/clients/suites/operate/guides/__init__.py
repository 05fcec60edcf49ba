"""Follows a guide of the manual on real servers: `UC_BINARY=… python -m suites.operate.guides PAGE.md`.

Every fenced block of the page must run, and every command must exit with 0. Two comments add a condition:
`# prints: WORDS`, and `# repeat until: WORDS`. A member of a cluster also repeats a refused command, because an
election can interrupt any of them.
"""
