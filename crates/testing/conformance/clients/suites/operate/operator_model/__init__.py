"""A model of an operator, who runs real `serve` processes, believes `status` and follows its advice.

    UC_BINARY=… python -m suites.operate.operator_model --seed 1 --rounds 100
    UC_BINARY=… python -m suites.operate.operator_model --seed 1 --shape 4,4,4+meta --steps backup,lose_machine,restore

A round draws a shape and some steps from its seed. `machine` runs a process, `cluster` asks and waits, `ledger` knows every
acknowledged write, `second_site` takes the replicas, and `steps` has the accidents and the chores.
"""
