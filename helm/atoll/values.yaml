# Every setting of the chart. The `@param` comments generate the table in README.md: regenerate it with
# `just generate readme` after a change here, and keep values.schema.json in sync.

## @section Image

image:
  ## @param image.registry Image registry; empty for the node's default
  registry: ""
  ## @param image.repository Repository
  repository: atoll
  ## @param image.tag Tag; empty for the chart's appVersion
  tag: ""
  ## @param image.digest Digest (`sha256:…`); takes precedence over the tag
  digest: ""
  ## @param image.pullPolicy Pull policy
  pullPolicy: IfNotPresent
## @param imagePullSecrets Names of pull secrets, `[{name: …}]`
imagePullSecrets: []

## @section Names and metadata

## @param nameOverride Overrides the chart name in object names
nameOverride: ""
## @param fullnameOverride Overrides the full name of the release's objects; immutable
fullnameOverride: ""
## @param commonLabels Labels on every object
commonLabels: {}
## @param commonAnnotations Annotations on every object
commonAnnotations: {}
## @param clusterDomain Domain of the Kubernetes cluster
clusterDomain: cluster.local

## @section Hosts

## @param replicaCount [nullable] Number of hosts, at least ring.replicationFactor. If unset, an install creates three and an upgrade keeps the current number
replicaCount: null
## @param podManagementPolicy Always `Parallel`: hosts need their peers up
podManagementPolicy: Parallel
## @param minReadySeconds Seconds that a pod must be ready before the next one is replaced
minReadySeconds: 5
updateStrategy:
  ## @param updateStrategy.partition Only pods with this ordinal or higher are updated; for canary updates
  partition: 0
## @param terminationGracePeriodSeconds Must cover the sequential shutdown of all four processes
terminationGracePeriodSeconds: 60
## @param revisionHistoryLimit Old revisions of the StatefulSet that are kept
revisionHistoryLimit: 5

gitops:
  ## @param gitops.enabled Require replicaCount and existing Secrets, and check for a scale-down at every sync, even with access to the cluster. Without access, the chart does so by itself
  enabled: false
  ## @param gitops.inspect Without access to the cluster, render a first install, with new Secrets. For reading and linting the manifests; never apply them
  inspect: false

## @section Ring

ring:
  ## @param ring.partitions Number of partitions, a power of two; immutable
  partitions: 1024
  ## @param ring.replicationFactor Default replication factor, also used for replica placement; immutable
  replicationFactor: 3

## @section Membership

membership:
  ## @param membership.autoJoin Join pods with empty volumes automatically; otherwise use `atoll stage join`, `plan` and `commit`
  autoJoin: true
  ## @param membership.autoReplace A pod with an empty volume takes the place of the host that had its name, and rebuilds from the other replicas; only with autoJoin
  autoReplace: true
  ## @param membership.bootstrap Let empty pods create a cluster if no pod has one. Turn it off after the installation, so that the loss of all volumes does not look like an empty cluster
  bootstrap: true
  ## @param membership.seedOrdinals [array] Ordinals of the seed pods; independent of replicaCount, so that scaling restarts no pods
  seedOrdinals: [0, 1, 2]
  ## @param membership.extraSeeds Extra seeds, `host:port` of membership agents
  extraSeeds: []
  decommissionOnScaleDown:
    ## @param membership.decommissionOnScaleDown.enabled Decommission hosts with a hook Job before `helm upgrade` deletes their pods
    enabled: true
    ## @param membership.decommissionOnScaleDown.detect `lookup` renders the Job only if the live StatefulSet is larger; `always` renders it on every upgrade, as GitOps does
    detect: lookup
    ## @param membership.decommissionOnScaleDown.activeDeadlineSeconds Time limit for decommissioning; after it, the upgrade fails and nothing is deleted. Set `helm upgrade --timeout` (default: five minutes) to match
    activeDeadlineSeconds: 3600
    ## @param membership.decommissionOnScaleDown.resources [object] Resources of the Job
    resources:
      requests: {cpu: 10m, memory: 32Mi}
      limits: {memory: 64Mi}

zone:
  ## @param zone.source Source of a host's zone: `podLabel` (Kubernetes 1.35 or later), `node` (reads the node's label; creates a ClusterRole), `host` (one zone per node), `static` or `none`
  source: podLabel
  ## @param zone.labelKey Label with the zone
  labelKey: topology.kubernetes.io/zone
  ## @param zone.value Zone of all hosts if the source is `static`
  value: ""

## @section Listeners

## @param listenAddress Address that all listeners bind; `[::]` for clusters with IPv6
listenAddress: 0.0.0.0
ports:
  ## @param ports.router Client API
  router: 7700
  ## @param ports.routerMetrics Metrics and health of request-router
  routerMetrics: 7701
  ## @param ports.redis Redis protocol of request-router, with redis.enabled; the client Service has the same number
  redis: 7702
  ## @param ports.storage Peer API of storage-node
  storage: 7710
  ## @param ports.storageMetrics Metrics and health of storage-node
  storageMetrics: 7711
  ## @param ports.membership Peer and admin API of membership-svc
  membership: 7720
  ## @param ports.membershipMetrics Metrics and health of membership-svc
  membershipMetrics: 7721
  ## @param ports.antiEntropy Status and control of anti-entropy-worker
  antiEntropy: 7730
  ## @param ports.antiEntropyMetrics Metrics and health of anti-entropy-worker
  antiEntropyMetrics: 7731

## @section Redis protocol

redis:
  ## @param redis.enabled Serve the Redis protocol for session stores, with the client API's keys and TLS
  enabled: false
  ## @param redis.databases [array,nullable] Bucket for each database number, starting at 0; defaults to `redis-0` to `redis-15`
  databases: null
  ## @param redis.relaxedPrefixes [array,nullable] Key prefixes that allow non-atomic SET NX, RENAME and INCR; defaults to the session prefixes of Django, Spring and Authelia. `[]` matches no keys, `["*"]` all
  relaxedPrefixes: null
  ## @param redis.distinctErrors Give refused commands error prefixes for which PHP throws; if `false`, these errors begin with `ERR`
  distinctErrors: true

## @section Regions

## @param regions [object] Other regions by their names. Each has `routers`, a list of URLs, and `existingSecret`: a Secret with the `api-key` of that cluster and, for https, its `ca.crt`. `mergeData: true` confirms a new link between clusters that both hold data. Not needed with `atoll region link`
regions: {}

regionLink:
  ## @param regionLink.enabled Whether the Service `<fullname>-regions` exposes the routers to other regions, without the Redis port, and the network policy admits links
  enabled: false
  ## @param regionLink.type Type of that Service; `LoadBalancer` and `NodePort` require TLS and API keys
  type: LoadBalancer
  ## @param regionLink.allowInsecure Allow those types without TLS or API keys, if only a private network reaches the Service
  allowInsecure: false
  ## @param regionLink.port Port of that Service
  port: 7700
  ## @param regionLink.annotations Annotations of that Service
  annotations: {}
  ## @param regionLink.ipFamilyPolicy `SingleStack`, `PreferDualStack` or `RequireDualStack`; the last two need `listenAddress`
  ipFamilyPolicy: ""
  ## @param regionLink.loadBalancerClass Class of a LoadBalancer; immutable
  loadBalancerClass: ""
  ## @param regionLink.sourceRanges CIDRs from which other regions connect; empty for any
  sourceRanges: []
  ## @param regionLink.remotePorts Ports in the URLs of other regions, which the network policy opens; empty for regionLink.port
  remotePorts: []

## @section Processes
## Each probe may set single fields; the others keep the chart's defaults.

logs:
  ## @param logs.format `json` or `text`
  format: json

router:
  ## @param router.logLevel Log level or filter
  logLevel: info
  ## @param router.preStopSleepSeconds Delay before SIGTERM, so that Services stop routing to the pod
  preStopSleepSeconds: 5
  ## @param router.drainSeconds Shutdown timeout for in-flight requests
  drainSeconds: 10
  ## @param router.connectionsPerAddress Concurrent connections per client address, up to 4096; raise it behind an ingress, proxy or SNAT
  connectionsPerAddress: 3072
  ## @param router.requestRatePerAddress Requests per second and burst size per client address and router; excess requests get 429. 0 is unlimited. Clients behind an ingress share it
  requestRatePerAddress: 0
  ## @param router.auditLog Write an audit log, `audit.log` in the router's directory on the volume
  auditLog: true
  ## @param router.config Extra settings, merged over the generated file
  config: {}
  ## @param router.resources [object] Resources; a quarter of the memory is for request bodies (`limits.body_bytes`)
  resources:
    requests: {cpu: 100m, memory: 64Mi}
    limits: {memory: 256Mi}
  ## @param router.extraArgs Extra arguments
  extraArgs: []
  ## @param router.extraEnv Extra environment variables
  extraEnv: []
  ## @param router.extraEnvFrom Extra sources of environment variables
  extraEnvFrom: []
  ## @param router.extraVolumeMounts Extra mounts
  extraVolumeMounts: []
  ## @param router.startupProbe Overrides of the startup probe
  startupProbe: {}
  ## @param router.livenessProbe Overrides of the liveness probe
  livenessProbe: {}
  ## @param router.readinessProbe Overrides of the readiness probe
  readinessProbe: {}

storage:
  ## @param storage.logLevel Log level or filter
  logLevel: info
  ## @param storage.drainSeconds Shutdown timeout for in-flight requests, and again for their remaining background work
  drainSeconds: 10
  ## @param storage.handoverSeconds Time limit for delivering hints at shutdown, so that they are not delayed by a rolling upgrade
  handoverSeconds: 10
  ## @param storage.config Extra settings, merged over the generated file
  config: {}
  ## @param storage.resources [object] Resources; the memory limit sets the page cache (1/16), the memtable (1/12, up to 128 MiB), messages (1/6) and idempotency keys (1/6, up to 256 MiB)
  resources:
    requests: {cpu: 250m, memory: 256Mi}
    limits: {memory: 1536Mi}
  ## @param storage.extraArgs Extra arguments
  extraArgs: []
  ## @param storage.extraEnv Extra environment variables
  extraEnv: []
  ## @param storage.extraEnvFrom Extra sources of environment variables
  extraEnvFrom: []
  ## @param storage.extraVolumeMounts Extra mounts
  extraVolumeMounts: []
  ## @param storage.startupProbe [object] Overrides of the startup probe; allow time for the file check after a crash
  startupProbe: {periodSeconds: 2, failureThreshold: 300}
  ## @param storage.livenessProbe Overrides of the liveness probe
  livenessProbe: {}
  ## @param storage.readinessProbe Overrides of the readiness probe
  readinessProbe: {}

membershipSvc:
  ## @param membershipSvc.logLevel Log level or filter
  logLevel: info
  ## @param membershipSvc.drainSeconds Shutdown timeout for in-flight requests
  drainSeconds: 5
  ## @param membershipSvc.config Extra settings, merged over the generated file
  config: {}
  ## @param membershipSvc.resources [object] Resources
  resources:
    requests: {cpu: 50m, memory: 32Mi}
    limits: {memory: 128Mi}
  ## @param membershipSvc.extraArgs Extra arguments
  extraArgs: []
  ## @param membershipSvc.extraEnv Extra environment variables
  extraEnv: []
  ## @param membershipSvc.extraEnvFrom Extra sources of environment variables
  extraEnvFrom: []
  ## @param membershipSvc.extraVolumeMounts Extra mounts
  extraVolumeMounts: []
  ## @param membershipSvc.startupProbe Overrides of the startup probe
  startupProbe: {}
  ## @param membershipSvc.livenessProbe Overrides of the liveness probe
  livenessProbe: {}
  ## @param membershipSvc.readinessProbe Overrides of the readiness probe
  readinessProbe: {}

antiEntropy:
  ## @param antiEntropy.logLevel Log level or filter
  logLevel: info
  ## @param antiEntropy.drainSeconds Shutdown timeout for in-flight requests
  drainSeconds: 10
  ## @param antiEntropy.config Extra settings, merged over the generated file
  config: {}
  ## @param antiEntropy.resources [object] Resources
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 256Mi}
  ## @param antiEntropy.extraArgs Extra arguments
  extraArgs: []
  ## @param antiEntropy.extraEnv Extra environment variables
  extraEnv: []
  ## @param antiEntropy.extraEnvFrom Extra sources of environment variables
  extraEnvFrom: []
  ## @param antiEntropy.extraVolumeMounts Extra mounts
  extraVolumeMounts: []
  ## @param antiEntropy.startupProbe Overrides of the startup probe
  startupProbe: {}
  ## @param antiEntropy.livenessProbe Overrides of the liveness probe
  livenessProbe: {}
  ## @param antiEntropy.readinessProbe Overrides of the readiness probe
  readinessProbe: {}

## @param existingConfigMap ConfigMap with `membership.toml`, `storage.toml`, `router.toml` and `anti-entropy.toml`, instead of the generated one and the `membership` values; restart the pods after changing it
existingConfigMap: ""

## @section Secrets

clusterSecret:
  ## @param clusterSecret.existingSecret Secret with the cluster secret; if empty, one is generated at install and retained
  existingSecret: ""
  ## @param clusterSecret.key Key in that Secret
  key: cluster-secret

auth:
  ## @param auth.enabled Require API keys at routers, and also at storage nodes if peerAuth or tls is enabled
  enabled: true
  ## @param auth.existingSecret Secret with the key file and a plaintext admin key; if empty, both are generated at install and retained
  existingSecret: ""
  ## @param auth.key Entry in that Secret with the key file (`atoll keys`)
  key: keys.json
  ## @param auth.adminKey Entry in that Secret with the admin key, for `helm test` and decommissioning
  adminKey: admin-key
peerAuth:
  ## @param peerAuth.enabled Require signed messages between hosts; otherwise only TLS authenticates them. Cannot change on a running cluster
  enabled: true
  ## @param peerAuth.existingSecret Secret with one to three keys, one per line; if empty, one is generated at install and retained
  existingSecret: ""
  ## @param peerAuth.key Key in that Secret
  key: peer-keys

tls:
  ## @param tls.enabled Use TLS for clients and mutual TLS between hosts; on a running cluster, switch through tls.optional
  enabled: false
  ## @param tls.optional Also allow plaintext connections, while switching TLS on or off; requires tls.enabled
  optional: false
  ## @param tls.existingSecret Secret with `tls.crt`, `tls.key` and `ca.crt`, as from cert-manager; if empty, a CA and certificate are generated, retained, and renewed by upgrades
  existingSecret: ""
  trustBundle:
    ## @param tls.trustBundle.configMap ConfigMap with the CAs to trust in place of the Secret's `ca.crt`, as from trust-manager
    configMap: ""
    ## @param tls.trustBundle.key Entry in that ConfigMap
    key: ca.crt
  ## @param tls.extraNames Extra DNS names and IP addresses in the generated certificate, such as those that other regions use
  extraNames: []
  ## @param tls.metrics Serve metrics and health over TLS, without client certificates; requires tls.enabled
  metrics: false

## @section Storage

persistence:
  ## @param persistence.enabled Use persistent volumes; otherwise data is lost with the pod
  enabled: true
  ## @param persistence.storageClass Storage class; empty for the default, `-` for none
  storageClass: ""
  ## @param persistence.accessModes Access modes
  accessModes: [ReadWriteOnce]
  ## @param persistence.size Size of each host's volume, for data and tombstones (docs/sizing.md)
  size: 10Gi
  ## @param persistence.annotations Annotations of the claims
  annotations: {}
  retentionPolicy:
    ## @param persistence.retentionPolicy.whenDeleted PVC retention when the release is deleted
    whenDeleted: Retain
    ## @param persistence.retentionPolicy.whenScaled PVC retention after a scale-down
    whenScaled: Retain

## @section Backups

backup:
  ## @param backup.enabled Back up the cluster with a CronJob; see docs/backups.md
  enabled: false
  ## @param backup.schedule When it runs, in cron syntax
  schedule: "0 3 * * *"
  ## @param backup.everyMinutes Run this often instead, in a divisor of 60, and keep one backup a day after two days; 0 for `schedule`
  everyMinutes: 0
  ## @param backup.timeZone Time zone of the schedule, such as `Europe/Paris`; empty for that of the cluster
  timeZone: ""
  ## @param backup.location `s3://BUCKET/PREFIX`
  location: ""
  ## @param backup.existingClaim A PersistentVolumeClaim to back up to, instead of a location
  existingClaim: ""
  ## @param backup.endpoint URL of an S3-compatible server; empty for AWS
  endpoint: ""
  ## @param backup.region Region of the S3 bucket
  region: ""
  ## @param backup.credentialsSecret Secret with `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`
  credentialsSecret: ""
  ## @param backup.serviceAccountName A service account with a cloud role, instead of credentials
  serviceAccountName: ""
  ## @param backup.caSecret Secret whose `ca.crt` is the CA of the S3 server
  caSecret: ""
  ## @param backup.encryptionSecret Secret whose `key` encrypts the backups; keep a copy outside the cluster
  encryptionSecret: ""
  ## @param backup.keepLast Keep at least this many backups
  keepLast: 7
  ## @param backup.keepDays Keep the backups of this many days. If both are 0, nothing is pruned
  keepDays: 30
  ## @param backup.alertAfterHours Age of the last backup that raises AtollBackupOverdue; 0 for no alert
  alertAfterHours: 26
  ## @param backup.activeDeadlineSeconds Time limit of one backup
  activeDeadlineSeconds: 82800
  ## @param backup.podLabels Labels of the Job's pod
  podLabels: {}
  ## @param backup.podAnnotations Annotations of the Job's pod
  podAnnotations: {}
  ## @param backup.extraArgs More arguments of `atoll backup`, such as `--renew-within=7`
  extraArgs: []
  ## @param backup.extraEnv More environment variables of the Job
  extraEnv: []
  ## @param backup.resources [object] Resources of the Job
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 512Mi}

## @section Client Service

service:
  ## @param service.type Type
  type: ClusterIP
  ## @param service.port Port
  port: 80
  ## @param service.annotations Annotations
  annotations: {}
  ## @param service.trafficDistribution Traffic distribution, such as `PreferSameZone` (`PreferClose` before Kubernetes 1.34)
  trafficDistribution: ""
  ## @param service.externalTrafficPolicy External traffic policy, for NodePort and LoadBalancer
  externalTrafficPolicy: ""
  ## @param service.loadBalancerSourceRanges Addresses that may use a LoadBalancer
  loadBalancerSourceRanges: []
  ## @param service.ipFamilyPolicy `SingleStack`, `PreferDualStack` or `RequireDualStack`; the last two need `listenAddress`
  ipFamilyPolicy: ""
  ## @param service.loadBalancerClass Class of a LoadBalancer; immutable
  loadBalancerClass: ""

failover:
  ## @param failover.enabled Whether a pod without quorums leaves the Service while another pod can serve; needs the right to create a Role for one Lease
  enabled: true
  ## @param failover.apiServerSelectors NetworkPolicy peers that cover the Kubernetes API server, such as `[{ipBlock: {cidr: …}}]`; empty for any address on ports 443 and 6443
  apiServerSelectors: []

## @section Disruption and placement

podDisruptionBudget:
  ## @param podDisruptionBudget.enabled Create a PodDisruptionBudget
  enabled: true
  ## @param podDisruptionBudget.maxUnavailable Pods that may be evicted at once
  maxUnavailable: 1
  ## @param podDisruptionBudget.unhealthyPodEvictionPolicy `IfHealthyBudget` evicts an unready pod only if all others are ready; `AlwaysAllow` would evict one while another rebuilds
  unhealthyPodEvictionPolicy: IfHealthyBudget
podAntiAffinity:
  ## @param podAntiAffinity.type `hard`: never two pods in one topology; `soft`; `none`
  type: hard
  ## @param podAntiAffinity.topologyKey Topology
  topologyKey: kubernetes.io/hostname
## @param topologySpreadConstraints [array] Topology spread constraints; a missing label selector is added
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: ScheduleAnyway
## @param affinity Replaces the chart's anti-affinity
affinity: {}
## @param nodeSelector Node selector
nodeSelector: {}
## @param tolerations Tolerations
tolerations: []
## @param priorityClassName Priority class
priorityClassName: ""

## @section Security

## @param podSecurityContext [object] Security context of the pods
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
## @param containerSecurityContext [object] Security context of the containers
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
serviceAccount:
  ## @param serviceAccount.create Whether a service account is created; of the four processes only the router gets its token, with failover.enabled
  create: true
  ## @param serviceAccount.name Service account name; empty for the release's full name
  name: ""
  ## @param serviceAccount.annotations Service account annotations
  annotations: {}
networkPolicy:
  ## @param networkPolicy.enabled Restrict the internal ports to the release's pods
  enabled: true
  ## @param networkPolicy.allowExternal Allow any client; otherwise only pods labeled `<fullname>-client: "true"` and clientSelectors
  allowExternal: true
  ## @param networkPolicy.clientSelectors Extra clients, NetworkPolicy peers
  clientSelectors: []
  ## @param networkPolicy.directSelectors Clients that also reach storage nodes (modes partition-aware and client-driven), NetworkPolicy peers
  directSelectors: []
  ## @param networkPolicy.monitoringSelectors NetworkPolicy peers that may scrape metrics; empty for all
  monitoringSelectors: []
  ## @param networkPolicy.extraIngress Extra ingress rules, for a service mesh
  extraIngress: []
  ## @param networkPolicy.egress Restrict egress to the release's pods, DNS and the Kubernetes API ports
  egress: true
  ## @param networkPolicy.extraEgress Extra egress rules, for a trace collector or a service mesh
  extraEgress: []

## @section Pods

## @param podAnnotations Annotations of the pods
podAnnotations: {}
## @param podLabels Labels of the pods
podLabels: {}
## @param extraVolumes Extra volumes
extraVolumes: []
## @param extraObjects Extra objects, templates are evaluated
extraObjects: []

## @section Monitoring

metrics:
  podMonitor:
    ## @param metrics.podMonitor.enabled Whether a PodMonitor is created; needs the Prometheus operator
    enabled: false
    ## @param metrics.podMonitor.interval Interval
    interval: 15s
    ## @param metrics.podMonitor.scrapeTimeout Timeout
    scrapeTimeout: 10s
    ## @param metrics.podMonitor.labels Labels that the operator selects by
    labels: {}
    ## @param metrics.podMonitor.relabelings Relabelings
    relabelings: []
    ## @param metrics.podMonitor.metricRelabelings Metric relabelings
    metricRelabelings: []
  prometheusRule:
    ## @param metrics.prometheusRule.enabled Whether the alert rules are created; needs the Prometheus operator
    enabled: false
    ## @param metrics.prometheusRule.labels Labels that the operator selects by
    labels: {}
    ## @param metrics.prometheusRule.disabled Alerts to leave out, such as `{AtollLatencyHigh/ReadsStale: true}`
    disabled: {}
    ## @param metrics.prometheusRule.runbookBaseUrl URL of your copy of docs/runbooks, for links in alerts and panels
    runbookBaseUrl: docs/runbooks
  dashboards:
    ## @param metrics.dashboards.enabled Whether a ConfigMap per dashboard is created, for Grafana's sidecar
    enabled: false
    ## @param metrics.dashboards.label Label that the sidecar selects by
    label: grafana_dashboard
    ## @param metrics.dashboards.labelValue Value of that label
    labelValue: "1"
    ## @param metrics.dashboards.folder Folder in Grafana; the sidecar needs `folderAnnotation` for it
    folder: Atoll
    ## @param metrics.dashboards.annotations Extra annotations
    annotations: {}

## @section Test

tests:
  ## @param tests.waitSeconds Time that `helm test` waits for the cluster to be available
  waitSeconds: 120
  ## @param tests.resources [object] Resources of the test's pod
  resources:
    requests: {cpu: 10m, memory: 32Mi}
    limits: {memory: 64Mi}
