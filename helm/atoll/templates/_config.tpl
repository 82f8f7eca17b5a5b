{{/* A dict as TOML. A scalar or an array in JSON is the same in TOML, and unlike `toToml` it keeps
whole numbers whole. Call with (dict "table" … "path" ""). */}}
{{- define "atoll.toml" -}}
{{- $path := .path -}}
{{- range $key, $value := .table }}
{{- if not (or (kindIs "map" $value) (kindIs "invalid" $value)) }}
{{ $key }} = {{ if kindIs "float64" $value }}{{ if eq $value (floor $value) }}{{ int64 $value }}{{ else }}{{ $value }}{{ end }}{{ else }}{{ toJson $value }}{{ end }}
{{- end }}
{{- end }}
{{- range $key, $value := .table }}
{{- if kindIs "map" $value }}
{{- $inner := ternary $key (printf "%s.%s" $path $key) (eq $path "") }}
[{{ $inner }}]
{{- include "atoll.toml" (dict "table" $value "path" $inner) }}
{{- end }}
{{- end }}
{{- end -}}

{{/* A fraction of a process's memory limit, in bytes. Empty if the limit is unset or its format is not recognized. Call
with (dict "values" … "part" 4 "least" …). */}}
{{- define "atoll.memoryPart" -}}
{{- $limit := dig "limits" "memory" "" .values.resources -}}
{{- $text := kindIs "float64" $limit | ternary (int64 $limit) $limit | toString -}}
{{- $units := dict "" 1 "k" 1000 "M" 1000000 "G" 1000000000 "T" 1000000000000 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- $number := regexFind "^[0-9]+([.][0-9]+)?" $text -}}
{{- $unit := trimPrefix $number $text -}}
{{- if and $number (hasKey $units $unit) -}}
{{- max .least (div (mulf (float64 $number) (get $units $unit | float64) | int64) .part) -}}
{{- end -}}
{{- end -}}

{{/* The store's shares of the memory limit; empty without a limit. Call with the section `storage`. */}}
{{- define "atoll.storeMemory" -}}
{{- $store := (.config).store | default dict -}}
{{- with $store.memtable_bytes -}}
{{- $third := include "atoll.memoryPart" (dict "values" $ "part" 3 "least" 262144) | default 134217728 -}}
{{- if or (lt (int64 .) 262144) (gt (int64 .) (min (int64 $third) 134217728)) -}}
{{- fail "storage.config.store.memtable_bytes must be a number of bytes from 262144 to 134217728, and at most a third of the memory limit" -}}
{{- end -}}
{{- end -}}
{{- $hasOwnCache := hasKey $store "cache_bytes" -}}
{{- range .extraEnv }}{{ $hasOwnCache = or $hasOwnCache (eq .name "ATOLL_STORE__CACHE_BYTES") }}{{ end -}}
{{- with include "atoll.memoryPart" (dict "values" . "part" 16 "least" 1048576) -}}
cache_bytes: {{ . }}
idempotency_bytes: {{ include "atoll.memoryPart" (dict "values" $ "part" 6 "least" 8388608) | min 268435456 }}
{{- /* With a cache of the user's choice, the memtable follows the cache. */}}
{{- if not $hasOwnCache }}
memtable_bytes: {{ include "atoll.memoryPart" (dict "values" $ "part" 12 "least" 262144) | min 134217728 }}
{{- end }}
{{- end }}
{{- end -}}

{{/* Settings common to all processes. Call with (dict "root" $ "values" … "port" … "metricsPort" … "data" …). */}}
{{- define "atoll.commonSettings" -}}
{{- $listen := .root.Values.listenAddress -}}
listen: {{ printf "%s:%d" $listen (int .port) | quote }}
metrics_listen: {{ printf "%s:%d" $listen (int .metricsPort) | quote }}
peer_auth:
  {{- if .root.Values.peerAuth.enabled }}
  mode: hmac
  keys_file: /etc/atoll/peer-auth/{{ .root.Values.peerAuth.key }}
  {{- else }}
  mode: none
  {{- end }}
{{- if .root.Values.tls.enabled }}
tls:
  cert_file: /etc/atoll/tls/tls.crt
  key_file: /etc/atoll/tls/tls.key
  ca_file: /etc/atoll/tls/ca.crt
  # Only hosts of this release have it, whatever else their CA issues.
  cluster_name: {{ include "atoll.peersDomain" .root | quote }}
  {{- if .root.Values.tls.optional }}
  optional: true
  {{- end }}
  {{- if .root.Values.tls.metrics }}
  metrics: true
  {{- end }}
{{- end }}
data_dir: /var/lib/atoll/{{ .data }}
runtime:
  drain_timeout_ms: {{ mul 1000 (int .values.drainSeconds) }}
telemetry:
  level: {{ .values.logLevel | quote }}
  format: {{ .root.Values.logs.format | quote }}
{{- end -}}

{{/* The four settings files, as a dict of dicts in YAML. */}}
{{- define "atoll.settings" -}}
{{- $v := .Values -}}
{{- $agent := printf "127.0.0.1:%d" (int $v.ports.membership) -}}
membership.toml:
  {{- include "atoll.commonSettings" (dict "root" . "values" $v.membershipSvc "port" $v.ports.membership "metricsPort" $v.ports.membershipMetrics "data" "membership") | nindent 2 }}
  seeds:
    {{- range $v.membership.seedOrdinals }}
    - {{ printf "%s-%d.%s:%d" (include "atoll.fullname" $) (int .) (include "atoll.peersDomain" $) (int $v.ports.membership) | quote }}
    {{- end }}
    {{- range $v.membership.extraSeeds }}
    - {{ . | quote }}
    {{- end }}
  founding:
    partitions: {{ int $v.ring.partitions }}
    spacing: {{ int $v.ring.replicationFactor }}
  {{- if eq $v.zone.source "node" }}
  zone_file: /tmp/zone
  {{- end }}
  {{- if $v.membership.autoJoin }}
  # All pods are asked before a cluster is created, because the seeds may have lost their volumes together.
  seed_dns: {{ printf "%s:%d" (include "atoll.peersDomain" .) (int $v.ports.membership) | quote }}
  join:
    auto: true
    {{- if $v.membership.autoReplace }}
    replace: true
    {{- end }}
    {{- if $v.membership.bootstrap }}
    # The first pod bootstraps the cluster with the first N pods as members. This does not use replicaCount, because a
    # changed file would restart all pods on scale-up.
    founders:
      {{- range $ordinal := until (int $v.ring.replicationFactor) }}
      - {{ printf "%s-%d" (include "atoll.fullname" $) $ordinal | quote }}
      {{- end }}
    {{- end }}
  {{- end }}
storage.toml:
  {{- include "atoll.commonSettings" (dict "root" . "values" $v.storage "port" $v.ports.storage "metricsPort" $v.ports.storageMetrics "data" "storage") | nindent 2 }}
  membership: {{ $agent | quote }}
  cluster_secret_file: /etc/atoll/cluster-secret/{{ $v.clusterSecret.key }}
  hints:
    handover_s: {{ int $v.storage.handoverSeconds }}
  {{- with include "atoll.storeMemory" $v.storage }}
  store:
    {{- . | nindent 4 }}
  {{- end }}
  {{- with include "atoll.memoryPart" (dict "values" $v.storage "part" 6 "least" 16777216) }}
  limits:
    body_bytes: {{ . }}
  {{- end }}
  {{- if and $v.auth.enabled (include "atoll.hostsProven" .) }}
  auth:
    mode: keys
    keys_file: /etc/atoll/auth
  {{- end }}
router.toml:
  {{- include "atoll.commonSettings" (dict "root" . "values" $v.router "port" $v.ports.router "metricsPort" $v.ports.routerMetrics "data" "router") | nindent 2 }}
  membership: {{ $agent | quote }}
  {{- if $v.router.auditLog }}
  audit_file: /var/lib/atoll/router/audit.log
  {{- end }}
  limits:
    connections_per_address: {{ int $v.router.connectionsPerAddress }}
    requests_per_s_per_address: {{ int $v.router.requestRatePerAddress }}
    {{- /* Bodies take up to twice their size; the other half is for responses and connections. */}}
    {{- with include "atoll.memoryPart" (dict "values" $v.router "part" 4 "least" 1048576) }}
    body_bytes: {{ . }}
    {{- end }}
  auth:
    {{- if $v.auth.enabled }}
    mode: keys
    keys_file: /etc/atoll/auth
    {{- else }}
    mode: none
    {{- end }}
  {{- with include "atoll.redisPort" . }}
  redis:
    listen: {{ printf "%s:%s" $v.listenAddress . | quote }}
    databases: {{ toJson $v.redis.databases }}
    relaxed_prefixes: {{ toJson $v.redis.relaxedPrefixes }}
    distinct_errors: {{ toJson $v.redis.distinctErrors }}
  {{- end }}
anti-entropy.toml:
  {{- include "atoll.commonSettings" (dict "root" . "values" $v.antiEntropy "port" $v.ports.antiEntropy "metricsPort" $v.ports.antiEntropyMetrics "data" "worker") | nindent 2 }}
  membership: {{ $agent | quote }}
  storage: {{ printf "127.0.0.1:%d" (int $v.ports.storage) | quote }}
  {{- with $v.regions }}
  regions:
    {{- range $name, $region := . }}
    {{- $encrypted := contains "https://" (join " " $region.routers) }}
    {{- if and $encrypted (not $region.existingSecret) }}
    {{- fail (printf "regions.%s: https needs existingSecret, with the ca.crt of that region" $name) }}
    {{- end }}
    {{ quote $name }}:
      routers: {{ toJson $region.routers }}
      {{- if $region.existingSecret }}
      key_file: /etc/atoll/regions/{{ $name }}/api-key
      {{- end }}
      {{- if $region.mergeData }}
      merge_data: true
      {{- end }}
      {{- if $encrypted }}
      ca_file: /etc/atoll/regions/{{ $name }}/ca.crt
      {{- end }}
    {{- end }}
  {{- end }}
{{- end -}}

{{/* Rejects merged settings that a storage node would refuse at startup. */}}
{{- define "atoll.validateStorage" -}}
{{- $auth := default (dict) .auth -}}
{{- $peerAuth := default (dict) .peer_auth -}}
{{- $tls := default (dict) .tls -}}
{{- if and (eq (toString $auth.mode) "keys") (ne (toString $peerAuth.mode) "hmac") (or (not $tls.ca_file) $tls.optional) -}}
{{- fail "storage.config: auth.mode is keys, and hosts do not authenticate each other: set peerAuth.enabled, or tls.enabled without tls.optional, or clients can connect without a key" -}}
{{- end -}}
{{- end -}}

{{/* The content of the ConfigMap: the user's settings over the generated ones. */}}
{{- define "atoll.configFiles" -}}
{{- $own := dict "membership.toml" .Values.membershipSvc.config "storage.toml" .Values.storage.config "router.toml" .Values.router.config "anti-entropy.toml" .Values.antiEntropy.config -}}
{{- $settings := include "atoll.settings" . | fromYaml -}}
{{- if hasKey $settings "Error" -}}
{{- fail (printf "the generated settings are not valid YAML: %s" $settings.Error) -}}
{{- end -}}
{{- $files := dict -}}
{{- range $file, $generated := $settings -}}
{{- $merged := mergeOverwrite $generated (deepCopy (get $own $file)) -}}
{{- if eq $file "storage.toml" -}}
{{- include "atoll.validateStorage" $merged -}}
{{- end -}}
{{- $_ := set $files $file (printf "%s\n" (include "atoll.toml" (dict "table" $merged "path" "") | trim)) -}}
{{- end -}}
{{- toYaml $files -}}
{{- end -}}
