"""A primary and its standby, as real processes.

    UC_BINARY=… python -m suites.standby.model --seed 0 --rounds 20
    UC_BINARY=… python -m suites.standby.mistakes restored_sites
    UC_BINARY=… python -m suites.standby.lost_drives

The `model` draws clients' `work`, background `traffic` and `accidents` from a seed. Its `ledger` has the acknowledged
writes, and judges each `survey` of a site:

1. The standby has every write that is older than the loss that either site has stated.
2. A switchover loses nothing, and at most one site takes writes, whatever is killed or cut.
3. A transaction is whole or absent, in each read and after each promotion.
4. A replaced site overwrites nothing, and its unsent objects and items can be read after it has rejoined.

A seed fixes the choices, but not how far the servers have come between two steps; the ledger allows for each such race.
"""
