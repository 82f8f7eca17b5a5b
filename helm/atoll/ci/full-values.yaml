# Every optional object and list at once.
image: {registry: registry.example.org/team, repository: data/atoll, tag: "1.2.3", pullPolicy: Always}
imagePullSecrets: [{name: pull-one}]
nameOverride: store
commonLabels: {team: storage, cost-center: 4711}
commonAnnotations: {owner: platform, reviewed: true}
clusterDomain: k8s.example.org
replicaCount: 5
minReadySeconds: 10
terminationGracePeriodSeconds: 120
ring: {partitions: 256, replicationFactor: 3}
membership: {extraSeeds: ["far.example.org:7720"]}
ports: {redis: 6379}
redis: {enabled: true, databases: [sessions, logins], relaxedPrefixes: ["", "spring:session:"]}
router:
  logLevel: debug
  drainSeconds: 20
  config: {limits: {requests: 512}, telemetry: {sample_ratio: 0.25, otlp_endpoint: "http://otel.observability:4318"}}
  extraEnv: [{name: ATOLL_LOG, value: warn}]
  extraEnvFrom: [{configMapRef: {name: extra, optional: true}}]
  extraArgs: ["--set=limits.long_polls=64"]
  extraVolumeMounts: [{name: scratch, mountPath: /scratch}]
  startupProbe: {failureThreshold: 90}
storage:
  config: {store: {cache_bytes: 268435456}, hints: {max_age_s: 7200}}
  resources: {requests: {cpu: "1", memory: 1Gi}, limits: {memory: 2Gi}}
membershipSvc: {config: {weight: 200, gossip_interval_ms: 500}}
antiEntropy: {livenessProbe: {timeoutSeconds: 10}}
extraVolumes: [{name: scratch, emptyDir: {}}]
persistence: {storageClass: fast, size: 100Gi, annotations: {backup: "yes"}, retentionPolicy: {whenDeleted: Delete}}
service: {type: LoadBalancer, port: 8080, annotations: {lb: internal}, externalTrafficPolicy: Local, trafficDistribution: PreferSameZone, loadBalancerSourceRanges: [10.0.0.0/8]}
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Equal, value: storage, effect: NoSchedule}]
priorityClassName: high
serviceAccount: {name: atoll-runner, annotations: {iam: role}}
networkPolicy:
  allowExternal: false
  clientSelectors: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: shop}}}]
  directSelectors: [{podSelector: {matchLabels: {app: cart}}}]
  monitoringSelectors: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
  extraEgress: [{to: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: observability}}}], ports: [{port: 4318, protocol: TCP}]}]
podAnnotations: {number: 7, flag: true}
podLabels: {tier: data}
extraObjects:
  - apiVersion: v1
    kind: ConfigMap
    metadata: {name: "{{ .Release.Name }}-extra"}
    data: {a: b}
  - |
    apiVersion: v1
    kind: ConfigMap
    metadata:
      name: {{ .Release.Name }}-extra-text
metrics:
  podMonitor: {enabled: true, interval: 30s, labels: {release: prometheus}, relabelings: [{action: labeldrop, regex: pod_template_hash}]}
  prometheusRule: {enabled: true, labels: {release: prometheus}, runbookBaseUrl: "https://wiki.corp/atoll"}
  dashboards: {enabled: true, annotations: {k8s-sidecar-target-directory: Atoll}}
global: {anything: goes}
failover:
  apiServerSelectors: [{ipBlock: {cidr: 10.0.0.1/32}}]
