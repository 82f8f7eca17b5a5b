{{/* Names, labels, and what several objects share. Nothing here renders an object. */}}

{{- define "atoll.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 40 | trimSuffix "-" -}}
{{- end -}}

{{/* Truncated to 40 characters: pods, Services and Jobs add suffixes, and 63 is the limit. */}}
{{- define "atoll.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 40 | trimSuffix "-" -}}
{{- else -}}
{{- $name := default .Chart.Name .Values.nameOverride -}}
{{- if contains $name .Release.Name -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name $name | trunc 40 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "atoll.peers" -}}
{{- include "atoll.fullname" . }}-peers
{{- end -}}

{{/* Domain of the pods: each is <pod>.<this>. */}}
{{- define "atoll.peersDomain" -}}
{{- include "atoll.peers" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* Every object of the release. */}}
{{- define "atoll.selectorLabels" -}}
app.kubernetes.io/name: {{ include "atoll.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{/* The hosts of the ring and nothing else. Jobs and tests must never match it: a hard
anti-affinity would keep them off every node. */}}
{{- define "atoll.nodeLabels" -}}
{{ include "atoll.selectorLabels" . }}
app.kubernetes.io/component: node
{{- end -}}

{{- define "atoll.labels" -}}
{{ include "atoll.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimSuffix "-" }}
{{- range $key, $value := .Values.commonLabels }}
{{ $key }}: {{ $value | toString | quote }}
{{- end }}
{{- end -}}

{{/* Annotations of an object, the common ones and those in `extra`; empty if there are none. Call with
(dict "root" $ "indent" 2 "extra" (dict …)). */}}
{{- define "atoll.annotations" -}}
{{- $all := dict -}}
{{- range $key, $value := merge (dict) (default (dict) .extra) .root.Values.commonAnnotations -}}
{{- $_ := set $all $key (toString $value) -}}
{{- end -}}
{{- if $all -}}
{{- toYaml (dict "annotations" $all) | nindent .indent -}}
{{- end -}}
{{- end -}}

{{/* Annotations of a generated Secret, and those in `extra`. It belongs to the data, so neither Helm nor Argo CD deletes
it when the chart stops rendering it. Call with (dict "root" $ "extra" (dict …)). */}}
{{- define "atoll.secretAnnotations" -}}
{{- $kept := dict
      "helm.sh/resource-policy" "keep"
      "argocd.argoproj.io/sync-options" "Prune=false,Delete=false"
      "argocd.argoproj.io/compare-options" "IgnoreExtraneous" -}}
{{- include "atoll.annotations" (dict "root" .root "indent" 2 "extra" (merge $kept (.extra | default dict))) -}}
{{- end -}}

{{/* A digest takes precedence over the tag. */}}
{{- define "atoll.image" -}}
{{- $image := .Values.image -}}
{{- $repository := $image.repository -}}
{{- if $image.registry -}}
{{- $repository = printf "%s/%s" (trimSuffix "/" $image.registry) $repository -}}
{{- end -}}
{{- if $image.digest -}}
{{- printf "%s@%s" $repository $image.digest -}}
{{- else -}}
{{- printf "%s:%s" $repository (default .Chart.AppVersion $image.tag) -}}
{{- end -}}
{{- end -}}

{{- define "atoll.serviceAccountName" -}}
{{- if .Values.serviceAccount.create -}}
{{- default (include "atoll.fullname" .) .Values.serviceAccount.name -}}
{{- else -}}
{{- default "default" .Values.serviceAccount.name -}}
{{- end -}}
{{- end -}}

{{- define "atoll.configMapName" -}}
{{- default (printf "%s-config" (include "atoll.fullname" .)) .Values.existingConfigMap -}}
{{- end -}}

{{- define "atoll.clusterSecretName" -}}
{{- default (printf "%s-cluster-secret" (include "atoll.fullname" .)) .Values.clusterSecret.existingSecret -}}
{{- end -}}

{{- define "atoll.authName" -}}
{{- default (printf "%s-auth" (include "atoll.fullname" .)) .Values.auth.existingSecret -}}
{{- end -}}

{{- define "atoll.peerAuthName" -}}
{{- default (printf "%s-peer-auth" (include "atoll.fullname" .)) .Values.peerAuth.existingSecret -}}
{{- end -}}

{{- define "atoll.tlsName" -}}
{{- default (printf "%s-tls" (include "atoll.fullname" .)) .Values.tls.existingSecret -}}
{{- end -}}

{{/* Non-empty if TLS is required. While it is optional, some pods may not support it yet. */}}
{{- define "atoll.encrypted" -}}
{{- if and .Values.tls.enabled (not .Values.tls.optional) -}}true{{- end -}}
{{- end -}}

{{/* Non-empty if hosts authenticate each other, by signatures or certificates. Otherwise storage nodes cannot require
API keys: a client without one could pose as a host. */}}
{{- define "atoll.hostsProven" -}}
{{- if or .Values.peerAuth.enabled (include "atoll.encrypted" .) -}}true{{- end -}}
{{- end -}}

{{/* The URL scheme of the routers. */}}
{{- define "atoll.scheme" -}}
{{- include "atoll.encrypted" . | empty | ternary "http" "https" -}}
{{- end -}}

{{/* The Redis port; empty if disabled. */}}
{{- define "atoll.redisPort" -}}
{{- if .Values.redis.enabled -}}{{ int .Values.ports.redis }}{{- end -}}
{{- end -}}

{{/* The API key and CA for containers that run admin commands; empty if neither is required. With `mayLackSecrets`, the
container also starts without them. */}}
{{- define "atoll.adminAccess" -}}
{{- $ca := or .trustsHosts (include "atoll.encrypted" .) -}}
{{- if or .Values.auth.enabled $ca -}}
env:
  {{- if .Values.auth.enabled }}
  - name: ATOLL_API_KEY
    valueFrom:
      secretKeyRef:
        name: {{ include "atoll.authName" . }}
        key: {{ .Values.auth.adminKey }}
        {{- if .mayLackSecrets }}
        optional: true
        {{- end }}
  {{- end }}
  {{- if $ca }}
  - name: ATOLL_CA_FILE
    value: /etc/atoll/tls/ca.crt
  {{- end }}
{{- end }}
{{- if $ca }}
volumeMounts:
  - name: tls
    mountPath: /etc/atoll/tls
    readOnly: true
{{- end -}}
{{- end -}}

{{/* Pods that run the image outside the ring: pull secrets, identity, placement. */}}
{{- define "atoll.helperPodSpec" -}}
serviceAccountName: {{ include "atoll.serviceAccountName" . }}
automountServiceAccountToken: false
enableServiceLinks: false
restartPolicy: Never
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with .Values.imagePullSecrets }}
imagePullSecrets:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- if or .trustsHosts (include "atoll.encrypted" .) }}
volumes:
  # Excludes the hosts' private key.
  - name: tls
    {{- if .Values.tls.trustBundle.configMap }}
    configMap:
      name: {{ .Values.tls.trustBundle.configMap }}
      {{- if .mayLackSecrets }}
      optional: true
      {{- end }}
      items:
        - key: {{ .Values.tls.trustBundle.key }}
          path: ca.crt
    {{- else }}
    secret:
      secretName: {{ include "atoll.tlsName" . }}
      {{- if .mayLackSecrets }}
      optional: true
      {{- end }}
      defaultMode: 0400
      items:
        - key: ca.crt
          path: ca.crt
    {{- end }}
{{- end }}
{{- end -}}

{{/* Client ports of pods that survive a scale-down to replicaCount, comma-separated. */}}
{{- define "atoll.survivors" -}}
{{- $urls := list -}}
{{- range $ordinal := until (min 3 (int (include "atoll.replicas" .)) | int) -}}
{{- $host := printf "%s-%d.%s" (include "atoll.fullname" $) $ordinal (include "atoll.peersDomain" $) -}}
{{- $address := printf "://%s:%d" $host (int $.Values.ports.router) -}}
{{- if $.trustsHosts }}{{ $urls = append $urls (printf "https%s" $address) }}{{ end -}}
{{- if not (and $.trustsHosts (include "atoll.encrypted" $)) }}{{ $urls = append $urls (printf "%s%s" (include "atoll.scheme" $) $address) }}{{ end -}}
{{- end -}}
{{- join "," $urls -}}
{{- end -}}

{{/* What exists of the cluster, as JSON. Every decision about its size starts here, because a missing StatefulSet does
not mean a new cluster: pods and claims outlive it. `hosts` is the StatefulSet's replica count. Without one, `hosts` and
`claims` are the highest ordinal of the pods and of the claims, plus one. Both are 0 when rendering offline. */}}
{{- define "atoll.live" -}}
{{- $fullname := include "atoll.fullname" . -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $fullname -}}
{{- $live := dict "hasStatefulSet" (not (empty $set)) "hosts" (dig "spec" "replicas" 0 $set) "claims" 0 -}}
{{- if not $set -}}
{{- $_ := set $live "hosts" (include "atoll.ordinals" (dict "root" . "kind" "Pod" "prefix" $fullname)) -}}
{{- $_ := set $live "claims" (include "atoll.ordinals" (dict "root" . "kind" "PersistentVolumeClaim" "prefix" (printf "data-%s" $fullname))) -}}
{{- end -}}
{{- toJson $live -}}
{{- end -}}

{{/* The highest ordinal of the objects named <prefix>-<ordinal>, plus one. Labels do not matter: a StatefulSet uses any
claim that has the right name. */}}
{{- define "atoll.ordinals" -}}
{{- $count := 0 -}}
{{- range (lookup "v1" .kind .root.Release.Namespace "").items -}}
{{- if regexMatch (printf "^%s-[0-9]+$" (regexQuoteMeta $.prefix)) .metadata.name -}}
{{- $count = splitList "-" .metadata.name | last | atoi | add1 | max $count -}}
{{- end -}}
{{- end -}}
{{- $count -}}
{{- end -}}

{{/* Number of hosts. An upgrade that omits it must not shrink the cluster. */}}
{{- define "atoll.replicas" -}}
{{- if not (kindIs "invalid" .Values.replicaCount) -}}
  {{- int .Values.replicaCount -}}
{{- else -}}
  {{- $live := include "atoll.live" . | fromJson -}}
  {{- $hosts := int $live.hosts -}}
  {{- $claims := int $live.claims -}}
  {{- if $live.hasStatefulSet -}}
    {{- if not $hosts }}{{ fail "replicaCount: all pods are stopped: say how many hosts the cluster has" }}{{ end -}}
    {{- $hosts -}}
  {{- else if or $hosts $claims -}}
    {{- /* A claim beyond these belongs either to a member whose pod is gone, or to a host that has left. */ -}}
    {{- $certain := max $hosts (int .Values.ring.replicationFactor) -}}
    {{- if gt $claims $certain -}}
      {{- fail (printf "replicaCount: the StatefulSet is missing, and the claim data-%s-%d has no pod: say how many hosts the cluster has (%d, unless it was scaled down)" (include "atoll.fullname" .) (sub $claims 1) $claims) -}}
    {{- end -}}
    {{- $certain -}}
  {{- else -}}
    3
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Rejects changes that a rolling update cannot apply. Omitted values revert to the chart's defaults, which could
silently disable TLS. */}}
{{- define "atoll.validateLive" -}}
{{- $live := include "atoll.live" . | fromJson -}}
{{- $replicas := int $live.hosts -}}
{{- /* The Job could miss a member whose pod is gone, and an install runs no Job. */ -}}
{{- if and (not $live.hasStatefulSet) $replicas (gt $replicas (int (include "atoll.replicas" .))) -}}
{{- fail (printf "replicaCount: the StatefulSet is missing, and the pod %s-%d would be deleted: keep the current number of hosts now, and scale down in another upgrade" (include "atoll.fullname" .) (sub $replicas 1)) -}}
{{- end -}}
{{- $running := lookup "v1" "ConfigMap" .Release.Namespace (include "atoll.configMapName" .) -}}
{{- if and $running (gt $replicas 0) (not .Values.existingConfigMap) -}}
{{- $old := get $running.data "membership.toml" -}}
{{- $new := get (include "atoll.configFiles" . | fromYaml) "membership.toml" -}}
{{- $keep := "to keep your values, upgrade with --reset-then-reuse-values" -}}
{{- $refuse := "is not as in the running cluster: old and new pods would refuse each other" -}}
{{- $certificate := "(?m)^cert_file = .*$" -}}
{{- $changed := ne (regexFind $certificate $old) (regexFind $certificate $new) -}}
{{- if and $changed (not (regexMatch "(?m)^optional = true$" (cat $old "\n" $new))) -}}
{{- fail (printf "tls.enabled %s; %s; to change it, upgrade with tls.enabled=true,tls.optional=true first" $refuse $keep) -}}
{{- end -}}
{{- $signed := "(?m)^mode = .*$" -}}
{{- if ne (regexFind $signed $old) (regexFind $signed $new) -}}
{{- fail (printf "peerAuth.enabled %s; %s; to change it, stop all pods first, as described in the chart's UPGRADING.md" $refuse $keep) -}}
{{- end -}}
{{- $partitions := "(?m)^partitions = .*$" -}}
{{- if ne (regexFind $partitions $old) (regexFind $partitions $new) -}}
{{- fail (printf "ring.partitions is not as in the running cluster, which keeps its number for life; %s" $keep) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Rejects an upgrade that would replace one of the user's Secrets with a generated one, because its name was omitted. */}}
{{- define "atoll.validateLiveSecrets" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "atoll.fullname" .) -}}
{{- $sections := dict "cluster-secret" "clusterSecret" "auth" "auth" "peer-auth" "peerAuth" "tls" "tls" -}}
{{- $generated := include "atoll.generatedSecrets" . | fromJsonArray -}}
{{- if dig "spec" "replicas" 0 $set -}}
  {{- range $volume := dig "spec" "template" "spec" "volumes" list $set -}}
    {{- $section := get $sections $volume.name -}}
    {{- if has $section $generated -}}
      {{- $mounted := ($volume.secret).secretName -}}
      {{- with $volume.projected }}{{ $mounted = (first .sources).secret.name }}{{ end -}}
      {{- if and (ne $mounted (include (printf "atoll.%sName" $section) $)) (lookup "v1" "Secret" $.Release.Namespace $mounted) -}}
        {{- fail (printf "%s.existingSecret is not set, but the running cluster uses the Secret %s; to keep your values, upgrade with --reset-then-reuse-values; to use a generated Secret instead, stop all pods first" $section $mounted) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* The sections of the values whose Secrets the chart generates, as a JSON array. */}}
{{- define "atoll.generatedSecrets" -}}
{{- $v := .Values -}}
{{- $sections := list -}}
{{- range $section, $isUsed := dict "clusterSecret" true "auth" $v.auth.enabled "peerAuth" $v.peerAuth.enabled "tls" $v.tls.enabled -}}
{{- if and $isUsed (not (get $v $section).existingSecret) -}}
{{- $sections = append $sections $section -}}
{{- end -}}
{{- end -}}
{{- toJson $sections -}}
{{- end -}}

{{/* Non-empty if the manifests must be right whatever runs in the cluster: with gitops.enabled, and whenever Helm has no
cluster to ask. In that case every lookup is empty, whereas a cluster returns a list object even if it has no pods. */}}
{{- define "atoll.gitops" -}}
{{- if .Values.gitops.enabled -}}
  true
{{- else if not .Values.gitops.inspect -}}
  {{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "atoll.fullname" .) -}}
  {{- if not (or $set (lookup "v1" "Pod" .Release.Namespace "")) -}}true{{- end -}}
{{- end -}}
{{- end -}}

{{/* Without access to the cluster, every render would have the default number of hosts and new secrets. */}}
{{- define "atoll.validateGitops" -}}
{{- $missing := kindIs "invalid" .Values.replicaCount | ternary (list "replicaCount") list -}}
{{- range include "atoll.generatedSecrets" . | fromJsonArray -}}
{{- $missing = append $missing (printf "%s.existingSecret" .) -}}
{{- end -}}
{{- with $missing -}}
{{- $advice := printf "set %s, or a sync could shrink the cluster or replace its secrets. If the release is running, first keep its Secrets as described under GitOps in the chart's README.md" (join ", " .) -}}
{{- if $.Values.gitops.enabled -}}
{{- fail (printf "gitops.enabled: %s" $advice) -}}
{{- else -}}
{{- fail (printf "the chart is rendered without access to the cluster: %s. To preview an install or upgrade, use --dry-run=server. To read the manifests without applying them, set gitops.inspect=true" $advice) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The Service for other regions serves the whole API, and usually has a public address. */}}
{{- define "atoll.validateRegionLink" -}}
{{- $link := .Values.regionLink -}}
{{- if and $link.enabled (ne $link.type "ClusterIP") (not $link.allowInsecure) -}}
  {{- $generated := get (include "atoll.settings" . | fromYaml) "router.toml" -}}
  {{- $router := mergeOverwrite $generated (deepCopy .Values.router.config) -}}
  {{- $missing := list -}}
  {{- if or (not ($router.tls).cert_file) ($router.tls).optional -}}
    {{- $missing = append $missing "TLS (tls.enabled without tls.optional)" -}}
  {{- end -}}
  {{- if ne (toString ($router.auth).mode) "keys" -}}
    {{- $missing = append $missing "API keys (auth.enabled)" -}}
  {{- end -}}
  {{- with $missing -}}
    {{- fail (printf "regionLink.enabled opens the API to clients outside Kubernetes, so the routers must require %s. If only a private network reaches that Service, set regionLink.allowInsecure=true" (join " and " .)) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Checks that the schema cannot express. */}}
{{- define "atoll.validate" -}}
{{- if include "atoll.gitops" . }}{{ include "atoll.validateGitops" . }}{{ end -}}
{{- include "atoll.validateRegionLink" . -}}
{{- range $name := list "service" "regionLink" -}}
{{- if and (hasSuffix "DualStack" ((index $.Values $name).ipFamilyPolicy | default "")) (eq $.Values.listenAddress "0.0.0.0") -}}
{{- fail (printf "%s.ipFamilyPolicy: set listenAddress to \"[::]\", or the routers refuse IPv6 connections" $name) -}}
{{- end -}}
{{- end -}}
{{- $n := int .Values.ring.replicationFactor -}}
{{- $replicas := int (include "atoll.replicas" .) -}}
{{- if lt $replicas $n -}}
{{- fail (printf "replicaCount (%d) must be at least ring.replicationFactor (%d): replicas sit on distinct hosts" $replicas $n) -}}
{{- end -}}
{{- include "atoll.validateLive" . -}}
{{- include "atoll.validateLiveSecrets" . -}}
{{- $ports := dict -}}
{{- $used := omit .Values.ports "redis" -}}
{{- with include "atoll.redisPort" . }}{{ $_ := set $used "redis" . }}{{ end -}}
{{- range $name, $port := $used -}}
{{- $key := toString (int $port) -}}
{{- if hasKey $ports $key -}}
{{- fail (printf "ports.%s and ports.%s are both %s: the processes of a pod share one network" $name (get $ports $key) $key) -}}
{{- end -}}
{{- $_ := set $ports $key $name -}}
{{- end -}}
{{- if eq (include "atoll.redisPort" .) (toString (int .Values.service.port)) -}}
{{- fail (printf "service.port and ports.redis are both %d: the client Service has both" (int .Values.service.port)) -}}
{{- end -}}
{{- range $value := list "metrics" "optional" -}}
{{- if and (get $.Values.tls $value) (not $.Values.tls.enabled) -}}
{{- fail (printf "tls.%s: there are no certificates: set tls.enabled" $value) -}}
{{- end -}}
{{- end -}}
{{- if and .Values.auth.enabled .Values.networkPolicy.directSelectors (not (include "atoll.hostsProven" .)) -}}
{{- fail "networkPolicy.directSelectors: storage nodes can require API keys from these clients only with peer authentication: set peerAuth.enabled, or tls.enabled without tls.optional" -}}
{{- end -}}
{{- if and (eq .Values.zone.source "static") (not .Values.zone.value) -}}
{{- fail "zone.source is static: set zone.value" -}}
{{- end -}}
{{- /* The router and worker stop together, then the storage node (in-flight requests, their background work, then
hints), then the agent. They are killed when the grace period ends. */ -}}
{{- $first := max (add (int .Values.router.preStopSleepSeconds) (int .Values.router.drainSeconds)) (int .Values.antiEntropy.drainSeconds) -}}
{{- $stops := add $first (mul 2 (int .Values.storage.drainSeconds)) (int .Values.storage.handoverSeconds) (int .Values.membershipSvc.drainSeconds) -}}
{{- if ge $stops (int64 .Values.terminationGracePeriodSeconds) -}}
{{- fail (printf "terminationGracePeriodSeconds (%d) must be more than the %d s that the four stops may take one after another" (int .Values.terminationGracePeriodSeconds) (int $stops)) -}}
{{- end -}}
{{- end -}}

{{/* The default runbook location in the rule and dashboard files. */}}
{{- define "atoll.runbooks" -}}
docs/runbooks
{{- end }}

{{/* The name of the routers' Lease; empty without failover. */}}
{{- define "atoll.lease" -}}
{{- if .Values.failover.enabled -}}{{ include "atoll.fullname" . }}-serving{{- end -}}
{{- end -}}
