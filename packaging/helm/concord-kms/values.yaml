# One release is one region. See docs/operations/kubernetes.md.
#
# `kmsctl setup --kubernetes` writes the first group of values. Keep yours in a second file.

# The name of the installation, and of this region. Both are required.
cluster: ""
region: ""
# The node id of each pod, starting with pod 0. Only `kmsctl recover` adds a new disk under an old id.
nodeIds: [1, 2, 3]
clusterDomain: cluster.local
# The NAMESPACE/RELEASE whose DNS names the certificates carry. If it is set, other releases are refused.
certificatesIssuedFor: ""

# Sections of kmsd.toml, with the keys of docs/reference/configuration.md: seal, backup, object_store, audit,
# console, log, limits and so on. A relative path names a file of `extraSecrets`. Without `seal`, the nodes
# read root.key from the Secret RELEASE-root-key. A change takes effect when the pods next restart.
# A `kmip` section, which the topology's `kmip = true` adds, opens port 5696 on the pods and the Service RELEASE.
config: {}

# The names of Secrets with further files, such as PINs, credentials and CAs. Each key becomes a file beside
# the configuration, so no two Secrets may have the same key.
extraSecrets: []

image:
  # A release's chart names the published image. With the chart of a checkout, name that image or your own.
  repository: concord-kms
  # The default is the chart's appVersion. A digest may follow the tag: 0.8.0@sha256:...
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

bootstrap:
  # Runs a Job that creates the region. Set this only for the first installation.
  enabled: false
  # The id of the first account, in the region that is to be its home. Quote it.
  account: ""
  # Whether the Job makes new keys wait for their backup. That needs config.backup to have a url, or a folder with
  # create_folder: false.
  requireBackups: true

renewal:
  # Runs a CronJob that renews the nodes' certificates. It needs the CA keys in the Secret RELEASE-renewal, so
  # whoever can read this namespace's Secrets can then act as any operator or caller in every region.
  enabled: false
  schedule: "@daily"

upgradeCheck:
  # Refuses an upgrade unless every node is ready, because restarting another one would lose the quorum.
  requireReadyNodes: true

# Keeps each pod that starts in its init container `hold`, where `kubectl exec` can run `kmsd restore`.
holdNodes: false

# "no-swap" starts only where swap is off. "locked" needs IPC_LOCK, and thus the Pod Security level privileged.
memory: no-swap

# The user, group and fsGroup of all pods. "assigned" leaves them to the cluster, as OpenShift requires. Choose it
# before the installation, because a node must own the files on its volume.
userId: 65532

# "[::]" for pods with IPv6 addresses.
listenAddress: "0.0.0.0"

# Kubernetes does not let an upgrade change these.
storage:
  size: 20Gi
  # The default is the cluster's default class. Never use a network file system.
  className: ""

# An existing ReadWriteMany claim that all pods mount, for config.backup.folder and config.audit.archive.
backupVolume:
  claimName: ""
  mountPath: /mnt/backups

# The web console, at /console/ on port 7106. config.console has its URLs and single sign-on.
console:
  enabled: true

metrics:
  # Serves /metrics on port 7105 of each pod, without authentication.
  enabled: false
  # Needs the Prometheus Operator. It sets the labels that docs/alerts.yml expects.
  podMonitor:
    enabled: false
    labels: {}

# The Service RELEASE, for gRPC callers (7101) and AWS clients (7106). A load balancer must pass TLS through.
clientService:
  type: ClusterIP
  annotations: {}
  # Also serves the probes (7107) to `clientsFrom`, for a load balancer in front of this Service.
  probes: false

# The Service RELEASE-replication, for other regions (7104).
replicationService:
  type: ClusterIP
  annotations: {}
  # The https://HOST:PORT at which other regions reach it. The default is its name inside the cluster.
  advertise: ""

# Each list holds NetworkPolicy peers. An empty list admits nobody.
networkPolicy:
  enabled: true
  clientsFrom: &anywhere
    - namespaceSelector: {}
    - ipBlock: { cidr: 0.0.0.0/0 }
    - ipBlock: { cidr: "::/0" }
  regionsFrom: *anywhere
  # `kubectl port-forward` needs no entry.
  operatorsFrom: []
  metricsFrom:
    - namespaceSelector: {}

# With a memory limit that equals the request, the kubelet gives the container no swap. 2 GiB is enough for
# 100,000 keys.
resources:
  requests: { cpu: 500m, memory: 2Gi }
  limits: { memory: 2Gi }

# How long a restarted pod must stay ready before an upgrade restarts the next one. Cluster DNS commonly caches the
# pod's old address for 30 seconds.
minReadySeconds: 35
# With false, pods may share a machine if there are too few. Losing that machine can then lose the quorum.
separateMachines: true
nodeSelector: {}
tolerations: []
priorityClassName: ""
podLabels: {}
# Changing an annotation restarts the pods one at a time, after the upgrade check.
podAnnotations: {}
# For the nodes, such as a vendor's PKCS#11 library and its settings.
extraVolumes: []
extraVolumeMounts: []
