"""A seeded model of two sites, A and B, which are real processes.

    UC_BINARY=… python -m suites.feeds.sites_model --seed 0 --rounds 100
    UC_BINARY=… python -m suites.feeds.sites_model --seed 17 --verbose

A round replicates one bucket. Its seed draws the `features` and the `steps`. The `ledger` derives from the acknowledged
requests and the manual what each site must hold, and `checks` asserts:

1. An acknowledged write or delete holds on both sites, in snapshots and after a restore, unless a lifecycle rule was
   due for that very version.
2. `COMPLETED` implies an equal GET at the target.
3. Accepted work ends within a bound or names its failure, and a refused request changes nothing.
4. A fresh, harmless object, backup and fork still get through.

The rounds of a `group` share two servers and wait side by side. Each has its own `line` in each direction. A seed fixes
the choices, but not how far the servers have come between two steps; the ledger allows for each such race.
"""
