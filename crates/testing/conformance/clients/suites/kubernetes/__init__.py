"""The chart against a real control plane of Kubernetes, with real `helm` and `kubectl`.

Run a module as process 1 of new namespaces, which hold its network and end its processes:
`UC_BINARY=… unshare --map-root-user --net --mount --pid --fork --kill-child --mount-proc python -m suites.kubernetes.MODULE`.
"""
