"""Follows a guide of the manual on real servers: `UC_BINARY=… python -m suites.operate.guides GUIDE`.

Every fenced block of the page must run, in this guide or in the one that shares its page, and every command must exit
with 0. Two comments add a condition:
`# prints: WORDS`, and `# repeat until: WORDS`. A member of a cluster also repeats a refused command, because an
election can interrupt any of them.
"""
