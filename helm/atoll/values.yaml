# Every setting of the chart. The comments `@param` are the table in README.md: regenerate it with
# `tests/deploy/run readme` after a change here, and keep values.schema.json in step.

## @section Image

image:
  ## @param image.registry Registry in front of the repository; empty for the node's default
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

## @param nameOverride Replaces the chart's name in names
nameOverride: ""
## @param fullnameOverride Replaces the whole name of the release's objects; a cluster keeps it for life
fullnameOverride: ""
## @param commonLabels Labels on every object
commonLabels: {}
## @param commonAnnotations Annotations on every object
commonAnnotations: {}
## @param clusterDomain Domain of the Kubernetes cluster
clusterDomain: cluster.local

## @section Hosts

## @param replicaCount [nullable] Pods; each is one host with all four processes. At least ring.replicationFactor. Without it an installation has three, and an upgrade changes nothing
replicaCount: null
## @param podManagementPolicy Always `Parallel`: hosts need their peers up
podManagementPolicy: Parallel
## @param minReadySeconds Seconds that a pod must be ready before the next one is replaced
minReadySeconds: 5
## @param terminationGracePeriodSeconds Must cover the sum of the four stops, one after another
terminationGracePeriodSeconds: 60
## @param revisionHistoryLimit Old revisions of the StatefulSet that are kept
revisionHistoryLimit: 5

## @section Ring

ring:
  ## @param ring.partitions Partitions, a power of two; for the life of the cluster
  partitions: 1024
  ## @param ring.replicationFactor Default N, and the spacing of the ring; for the life of the cluster
  replicationFactor: 3

## @section Membership

membership:
  ## @param membership.autoJoin A pod with an empty disk asks to join, once; off: `atoll stage join`, `plan`, `commit`
  autoJoin: true
  ## @param membership.seedOrdinals [array] Pods that are seeds; never derived from replicaCount, so that scaling restarts nobody
  seedOrdinals: [0, 1, 2]
  ## @param membership.extraSeeds Further seeds, `host:port` of membership agents
  extraSeeds: []
  decommissionOnScaleDown:
    ## @param membership.decommissionOnScaleDown.enabled A hook Job hands the data over before `helm upgrade` deletes pods
    enabled: true
    ## @param membership.decommissionOnScaleDown.detect `lookup` renders the Job only where the live StatefulSet is larger; `always` renders it at every upgrade and lets it find out (GitOps tools, which render without a cluster)
    detect: lookup
    ## @param membership.decommissionOnScaleDown.activeDeadlineSeconds Time for the hand-over; the upgrade fails beyond it, and nothing is deleted. Helm itself waits five minutes: give `helm upgrade --timeout` as much
    activeDeadlineSeconds: 3600
    ## @param membership.decommissionOnScaleDown.resources [object] Resources of the Job
    resources:
      requests: {cpu: 10m, memory: 32Mi}
      limits: {memory: 64Mi}

zone:
  ## @param zone.source Where a host's zone comes from: `podLabel` (from Kubernetes 1.35 on, which copies the node's label to the pod), `node` (before: each pod asks Kubernetes for its node; needs the right to make a ClusterRole), `host` (each node is a zone of its own), `static` or `none`
  source: podLabel
  ## @param zone.labelKey Label with the zone
  labelKey: topology.kubernetes.io/zone
  ## @param zone.value The zone of all hosts where source is static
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
  ## @param redis.enabled Whether routers speak the Redis protocol, for session stores; with the API keys and the TLS of the client API
  enabled: false
  ## @param redis.databases [array,nullable] Bucket of each database number, from 0 on; without it `redis-0` to `redis-15`
  databases: null
  ## @param redis.relaxedPrefixes [array,nullable] Prefixes of the keys for which SET NX, RENAME and INCR work, though not atomically; without it those of the sessions of Django, Spring and Authelia. `[]` is no key, `["*"]` every key
  relaxedPrefixes: null

## @section Regions

## @param regions [object] Other regions by their names. Each has `routers`, a list of URLs, and `existingSecret`: a Secret with the `api-key` of that cluster and, for https, its `ca.crt`. `mergeData: true` confirms a new link between clusters that both hold data. Not needed with `atoll region link`
regions: {}

regionLink:
  ## @param regionLink.enabled Whether the Service `<fullname>-regions` exposes the routers to other regions, without the Redis port, and the network policy admits links
  enabled: false
  ## @param regionLink.type Type of that Service
  type: LoadBalancer
  ## @param regionLink.port Its port
  port: 7700
  ## @param regionLink.annotations Its annotations
  annotations: {}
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
  ## @param router.logLevel Level or filter of the log
  logLevel: info
  ## @param router.preStopSleepSeconds Pause before SIGTERM, in which Services forget the pod
  preStopSleepSeconds: 5
  ## @param router.drainSeconds Time that requests in flight get
  drainSeconds: 10
  ## @param router.connectionsPerAddress Connections of one client address at a time; raise it where clients come through an ingress, a proxy or SNAT and share an address, up to 4096
  connectionsPerAddress: 3072
  ## @param router.requestRatePerAddress Requests a second of one client address at each router, and as many at once; more get 429. 0 for no limit. Clients behind an ingress share it
  requestRatePerAddress: 0
  ## @param router.auditLog Whether each router keeps a log of the changes of the cluster that it is asked for, `audit.log` in its part of the volume
  auditLog: true
  ## @param router.config Further settings, merged over the generated file
  config: {}
  ## @param router.resources [object] Resources; a quarter of the memory is for bodies of requests (`limits.body_bytes`)
  resources:
    requests: {cpu: 100m, memory: 64Mi}
    limits: {memory: 256Mi}
  ## @param router.extraArgs Further arguments
  extraArgs: []
  ## @param router.extraEnv Further environment variables
  extraEnv: []
  ## @param router.extraEnvFrom Further sources of environment variables
  extraEnvFrom: []
  ## @param router.extraVolumeMounts Further mounts
  extraVolumeMounts: []
  ## @param router.startupProbe Overrides of the startup probe
  startupProbe: {}
  ## @param router.livenessProbe Overrides of the liveness probe
  livenessProbe: {}
  ## @param router.readinessProbe Overrides of the readiness probe
  readinessProbe: {}

storage:
  ## @param storage.logLevel Level or filter of the log
  logLevel: info
  ## @param storage.drainSeconds Time that requests in flight get, and again what they left behind
  drainSeconds: 10
  ## @param storage.handoverSeconds Time that a stopping host takes at most to deliver the writes that it keeps for others, so that a rolling upgrade goes on without them waiting
  handoverSeconds: 10
  ## @param storage.config Further settings, merged over the generated file
  config: {}
  ## @param storage.resources [object] Resources; an eighth of the memory is the page cache (`store.cache_bytes`), a sixth is for messages (`limits.body_bytes`), a sixth, up to 256 MiB, for idempotency keys
  resources:
    requests: {cpu: 250m, memory: 256Mi}
    limits: {memory: 1536Mi}
  ## @param storage.extraArgs Further arguments
  extraArgs: []
  ## @param storage.extraEnv Further environment variables
  extraEnv: []
  ## @param storage.extraEnvFrom Further sources of environment variables
  extraEnvFrom: []
  ## @param storage.extraVolumeMounts Further mounts
  extraVolumeMounts: []
  ## @param storage.startupProbe [object] Overrides of the startup probe; the file's check after a crash takes its time
  startupProbe: {periodSeconds: 2, failureThreshold: 300}
  ## @param storage.livenessProbe Overrides of the liveness probe
  livenessProbe: {}
  ## @param storage.readinessProbe Overrides of the readiness probe
  readinessProbe: {}

membershipSvc:
  ## @param membershipSvc.logLevel Level or filter of the log
  logLevel: info
  ## @param membershipSvc.drainSeconds Time that requests in flight get
  drainSeconds: 5
  ## @param membershipSvc.config Further settings, merged over the generated file
  config: {}
  ## @param membershipSvc.resources [object] Resources
  resources:
    requests: {cpu: 50m, memory: 32Mi}
    limits: {memory: 128Mi}
  ## @param membershipSvc.extraArgs Further arguments
  extraArgs: []
  ## @param membershipSvc.extraEnv Further environment variables
  extraEnv: []
  ## @param membershipSvc.extraEnvFrom Further sources of environment variables
  extraEnvFrom: []
  ## @param membershipSvc.extraVolumeMounts Further mounts
  extraVolumeMounts: []
  ## @param membershipSvc.startupProbe Overrides of the startup probe
  startupProbe: {}
  ## @param membershipSvc.livenessProbe Overrides of the liveness probe
  livenessProbe: {}
  ## @param membershipSvc.readinessProbe Overrides of the readiness probe
  readinessProbe: {}

antiEntropy:
  ## @param antiEntropy.logLevel Level or filter of the log
  logLevel: info
  ## @param antiEntropy.drainSeconds Time that requests in flight get
  drainSeconds: 10
  ## @param antiEntropy.config Further settings, merged over the generated file
  config: {}
  ## @param antiEntropy.resources [object] Resources
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 256Mi}
  ## @param antiEntropy.extraArgs Further arguments
  extraArgs: []
  ## @param antiEntropy.extraEnv Further environment variables
  extraEnv: []
  ## @param antiEntropy.extraEnvFrom Further sources of environment variables
  extraEnvFrom: []
  ## @param antiEntropy.extraVolumeMounts Further mounts
  extraVolumeMounts: []
  ## @param antiEntropy.startupProbe Overrides of the startup probe
  startupProbe: {}
  ## @param antiEntropy.livenessProbe Overrides of the liveness probe
  livenessProbe: {}
  ## @param antiEntropy.readinessProbe Overrides of the readiness probe
  readinessProbe: {}

## @param existingConfigMap ConfigMap with `membership.toml`, `storage.toml`, `router.toml` and `anti-entropy.toml` in place of the generated one; the chart does not see its changes, restart the pods yourself
existingConfigMap: ""

## @section Secrets

clusterSecret:
  ## @param clusterSecret.existingSecret Secret with the cluster's secret; empty: one is generated at the first install and kept for good
  existingSecret: ""
  ## @param clusterSecret.key Key in that Secret
  key: cluster-secret

auth:
  ## @param auth.enabled Whether clients need an API key: at routers, and with peerAuth or tls at storage nodes too
  enabled: true
  ## @param auth.existingSecret Secret with the file of keys and the text of an administrator's key; empty: both are generated at the first install and kept for good
  existingSecret: ""
  ## @param auth.key Key in that Secret with the file of keys (`atoll keys`)
  key: keys.json
  ## @param auth.adminKey Key in that Secret with the text of an administrator's key, for `helm test` and the hand-over of data
  adminKey: admin-key
peerAuth:
  ## @param peerAuth.enabled Whether hosts sign what they send each other, and believe nothing else; off, certificates (tls) alone make a host; must not change while the cluster runs
  enabled: true
  ## @param peerAuth.existingSecret Secret with one to three keys, one a line; empty: one is generated at the first install and kept for good
  existingSecret: ""
  ## @param peerAuth.key Key in that Secret
  key: peer-keys

tls:
  ## @param tls.enabled Whether clients and hosts speak TLS, hosts with certificates on both sides; in a running cluster it changes by way of tls.optional
  enabled: false
  ## @param tls.optional Whether hosts also hear, and speak to, who has no TLS: for the time in which it is switched on or off; needs tls.enabled
  optional: false
  ## @param tls.existingSecret Secret with `tls.crt`, `tls.key` and `ca.crt`, as cert-manager makes it; empty: a CA and a certificate are generated, kept, and renewed by upgrades
  existingSecret: ""
  ## @param tls.extraNames Further DNS names and IP addresses in the generated certificate, such as those that other regions use
  extraNames: []
  ## @param tls.metrics Whether metrics and health are served over TLS as well, to probes and scrapers without certificates; needs tls.enabled
  metrics: false

## @section Storage

persistence:
  ## @param persistence.enabled Off: data goes with the pod
  enabled: true
  ## @param persistence.storageClass Storage class; empty for the default, `-` for none
  storageClass: ""
  ## @param persistence.accessModes Access modes
  accessModes: [ReadWriteOnce]
  ## @param persistence.size Size of each host's volume
  size: 10Gi
  ## @param persistence.annotations Annotations of the claims
  annotations: {}
  retentionPolicy:
    ## @param persistence.retentionPolicy.whenDeleted Claims when the release is deleted
    whenDeleted: Retain
    ## @param persistence.retentionPolicy.whenScaled Claims of pods that are scaled away
    whenScaled: Retain

## @section Backups

backup:
  ## @param backup.enabled Back up the cluster with a CronJob; see docs/backups.md
  enabled: false
  ## @param backup.schedule When it runs, in cron syntax
  schedule: "0 3 * * *"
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
  ## @param service.trafficDistribution Traffic distribution, such as `PreferClose`
  trafficDistribution: ""
  ## @param service.externalTrafficPolicy External traffic policy, for NodePort and LoadBalancer
  externalTrafficPolicy: ""
  ## @param service.loadBalancerSourceRanges Addresses that may use a LoadBalancer
  loadBalancerSourceRanges: []

failover:
  ## @param failover.enabled Whether a pod without quorums leaves the Service while another pod can serve; needs the right to create a Role for one Lease
  enabled: true
  ## @param failover.apiServerSelectors NetworkPolicy peers that cover the Kubernetes API server, such as `[{ipBlock: {cidr: …}}]`; empty for any address on ports 443 and 6443
  apiServerSelectors: []

## @section Disruption and placement

podDisruptionBudget:
  ## @param podDisruptionBudget.enabled Whether evictions are bounded
  enabled: true
  ## @param podDisruptionBudget.maxUnavailable Pods that may be evicted at once
  maxUnavailable: 1
  ## @param podDisruptionBudget.unhealthyPodEvictionPolicy `AlwaysAllow` lets a broken pod be drained
  unhealthyPodEvictionPolicy: AlwaysAllow
podAntiAffinity:
  ## @param podAntiAffinity.type `hard`: never two pods in one topology; `soft`; `none`
  type: hard
  ## @param podAntiAffinity.topologyKey Topology
  topologyKey: kubernetes.io/hostname
## @param topologySpreadConstraints [array] Spread; the label selector is added where none is given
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
  ## @param serviceAccount.name Its name; empty for the release's full name
  name: ""
  ## @param serviceAccount.annotations Its annotations
  annotations: {}
networkPolicy:
  ## @param networkPolicy.enabled Whether only pods of the release reach the ports between hosts
  enabled: true
  ## @param networkPolicy.allowExternal Whether anybody reaches the client API; off: pods with the label `<fullname>-client: "true"` and clientSelectors
  allowExternal: true
  ## @param networkPolicy.clientSelectors Further clients, NetworkPolicy peers
  clientSelectors: []
  ## @param networkPolicy.directSelectors Clients that also reach storage nodes (modes partition-aware and client-driven), NetworkPolicy peers
  directSelectors: []
  ## @param networkPolicy.monitoringSelectors Who reaches metrics, NetworkPolicy peers; empty for anybody
  monitoringSelectors: []
  ## @param networkPolicy.extraIngress Further ingress rules, for a service mesh
  extraIngress: []
  ## @param networkPolicy.egress Whether pods may call only each other, DNS and the ports of the Kubernetes API
  egress: true
  ## @param networkPolicy.extraEgress Further egress rules, for a trace collector or a service mesh
  extraEgress: []

## @section Pods

## @param podAnnotations Annotations of the pods
podAnnotations: {}
## @param podLabels Labels of the pods
podLabels: {}
## @param extraVolumes Further volumes
extraVolumes: []
## @param extraObjects Further objects, templates are evaluated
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
    ## @param metrics.podMonitor.metricRelabelings Relabelings of metrics
    metricRelabelings: []
  prometheusRule:
    ## @param metrics.prometheusRule.enabled Whether the alert rules are created; needs the Prometheus operator
    enabled: false
    ## @param metrics.prometheusRule.labels Labels that the operator selects by
    labels: {}
    ## @param metrics.prometheusRule.runbookBaseUrl Where your people read docs/runbooks; alerts and panels link there
    runbookBaseUrl: docs/runbooks
  dashboards:
    ## @param metrics.dashboards.enabled Whether a ConfigMap per dashboard is created, for Grafana's sidecar
    enabled: false
    ## @param metrics.dashboards.label Label that the sidecar selects by
    label: grafana_dashboard
    ## @param metrics.dashboards.labelValue Its value
    labelValue: "1"
    ## @param metrics.dashboards.folder Folder in Grafana
    folder: Atoll
    ## @param metrics.dashboards.annotations Further annotations
    annotations: {}

## @section Test

tests:
  ## @param tests.waitSeconds Time that `helm test` waits for the cluster to be available
  waitSeconds: 120
  ## @param tests.resources [object] Resources of the test's pod
  resources:
    requests: {cpu: 10m, memory: 32Mi}
    limits: {memory: 64Mi}
