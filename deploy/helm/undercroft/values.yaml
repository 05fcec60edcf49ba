# docs/reference/chart.md describes these values.

# Required: the name of a Secret with the keys access-key-id, secret-access-key and join-secret, and optionally admin-token.
existingSecret: ""

image:
  repository: undercroft
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Storage pods: 1, or at least 3. Two pods tolerate no loss.
replicas: 4
# To lower replicas, drain and remove the last pods' nodes, then set this to the new number too.
drainedTo: 0
# An update replaces only the pods from this number on. Lower it step by step to wait for repair after each pod.
updatePartition: 0
# The steps of a restore or a recovery, as in docs/start/kubernetes.md. With `stopped`, the storage pods run without servers
# and take `kubectl exec`. With `closed`, the servers run. Both keep clients out and stop the gateways.
maintenance: none

# Kubernetes forbids changes of a StatefulSet's claims: docs/start/kubernetes.md has the steps for adding drives.
drives:
  # Volumes for each pod.
  count: 1
  size: 100Gi
  # Default: the cluster's default class.
  storageClass: ""
  # Has no effect: the default geometry tolerates the loss of a pod. Accepted so that existing values stay valid.
  customGeometry: false

# Pods without volumes that serve the clients. They need the key join-secret at each start.
gateways:
  enabled: false
  replicas: 2
  # With false, clients stay on the storage pods. Use it to start the gateways of a running release before they get requests.
  takeTraffic: true
  # They override `settings`.
  settings: {}
  # Default: `resources`.
  resources: {}
  # Gateways do not inherit these two.
  nodeSelector: {}
  tolerations: []

# Spreads pods, data and metadata over the zones of the hosts. It needs Kubernetes 1.35.
zones:
  enabled: false
  # `preferred` also schedules a pod whose volumes lie in a zone that has too many pods.
  spread: required

# Users, keys, buckets, tables and queues, in the form of docs/operate/setup.md. Write a secret as
# {secretKeyRef: {name: NAME, key: KEY}}.
setup: {}

# Settings by their names in docs/reference/settings.md, such as {region: eu-central-1, domain: [s3.example.com]}.
settings: {}
# Further variables, such as UNDERCROFT_METADATA from a Secret. They override the chart's own.
extraEnv: []
# Further volumes of the pod and their mounts, for the files that settings name: tokens, passwords, certificates, an unlock file.
extraVolumes: []
extraVolumeMounts: []
# Containers that run before the server. With `restartPolicy: Always` one keeps running, as Vault Agent must.
initContainers: []

# An existing ServiceAccount. Default: that of the namespace.
serviceAccountName: ""
# The server never calls Kubernetes' API; Vault's injector needs the token.
automountServiceAccountToken: false

tls:
  # A Secret of type kubernetes.io/tls. It turns on HTTPS for S3, tables, the console and the admin listener.
  existingSecret: ""

service:
  type: ClusterIP
  # For NodePort and LoadBalancer: `Local` keeps the client's address, which aws:SourceIp and the slowing of guesses need.
  externalTrafficPolicy: ""
  loadBalancerSourceRanges: []
  annotations: {}
  # With false, the console moves to a ClusterIP Service of its own.
  console: true

ingress:
  enabled: false
  className: ""
  annotations: {}
  # Required: the clients' endpoint, such as s3.example.com.
  host: ""
  # Also routes BUCKET.HOST.
  wildcard: false
  # Optional hosts for the tables' port and for the console.
  tablesHost: ""
  consoleHost: ""
  # A Secret of type kubernetes.io/tls for all these hosts.
  tlsSecret: ""

serviceMonitor:
  enabled: false
  interval: 30s
  # Labels by which your Prometheus selects ServiceMonitors.
  labels: {}
  # Required with TLS, because Prometheus scrapes pods by address: at least serverName, and ca for a private CA.
  tlsConfig: {}

resources:
  requests:
    cpu: 500m
    memory: 1Gi
  limits:
    memory: 1Gi

# `preferred` lets pods share a machine, whose loss may then stop the cluster.
antiAffinity: required
topologyKey: kubernetes.io/hostname
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # The default policy would open the key files to the group at each mount.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

clusterDomain: cluster.local
# "[::]" where pods have IPv6 addresses.
listenAddress: 0.0.0.0
