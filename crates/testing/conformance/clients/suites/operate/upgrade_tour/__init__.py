"""Upgrades three machines of format 3 that use the features of release 0.3, rolls them back, upgrades them again and finalizes.

Clients write throughout, over TLS. After each restart, every feature takes new work and must still show all earlier work.
"""
