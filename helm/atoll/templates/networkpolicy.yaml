{{- if .Values.networkPolicy.enabled }}
{{- $policy := .Values.networkPolicy }}
{{- $link := .Values.regionLink }}
{{- $ports := .Values.ports }}
{{- $release := include "atoll.selectorLabels" . | fromYaml }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "atoll.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "atoll.labels" . | nindent 4 }}
  {{- include "atoll.annotations" (dict "root" . "indent" 2) }}
spec:
  podSelector:
    matchLabels:
      {{- include "atoll.nodeLabels" . | nindent 6 }}
  policyTypes:
    - Ingress
    {{- if $policy.egress }}
    - Egress
    {{- end }}
  ingress:
    # Traffic between hosts.
    - from:
        - podSelector:
            matchLabels:
              {{- include "atoll.nodeLabels" . | nindent 14 }}
      ports:
        {{- range list $ports.router $ports.storage $ports.membership $ports.antiEntropy }}
        - {port: {{ int . }}, protocol: TCP}
        {{- end }}
    # Clients.
    - ports:
        - {port: {{ int $ports.router }}, protocol: TCP}
        {{- with include "atoll.redisPort" . }}
        - {port: {{ . }}, protocol: TCP}
        {{- end }}
      {{- if not $policy.allowExternal }}
      from:
        - podSelector:
            matchLabels:
              {{ include "atoll.fullname" . }}-client: "true"
        # The decommission Job.
        - podSelector:
            matchLabels:
              {{- toYaml $release | nindent 14 }}
              app.kubernetes.io/component: decommission
        {{- with $policy.clientSelectors }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
    {{- if $link.enabled }}
    # Other regions.
    - ports:
        - {port: {{ int $ports.router }}, protocol: TCP}
      {{- with $link.sourceRanges }}
      from:
        {{- range . }}
        - ipBlock: {cidr: {{ quote . }}}
        {{- end }}
      {{- end }}
    {{- end }}
    {{- with $policy.directSelectors }}
    # Partition-aware clients, which connect directly to storage nodes.
    - ports:
        - {port: {{ int $ports.storage }}, protocol: TCP}
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
    # Prometheus.
    - ports:
        {{- range list $ports.routerMetrics $ports.storageMetrics $ports.membershipMetrics $ports.antiEntropyMetrics }}
        - {port: {{ int . }}, protocol: TCP}
        {{- end }}
      {{- with $policy.monitoringSelectors }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- with $policy.extraIngress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- if $policy.egress }}
  egress:
    - to:
        - podSelector:
            matchLabels:
              {{- include "atoll.nodeLabels" . | nindent 14 }}
      ports:
        {{- range list $ports.router $ports.storage $ports.membership $ports.antiEntropy }}
        - {port: {{ int . }}, protocol: TCP}
        {{- end }}
    # DNS.
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
    {{- if or (eq .Values.zone.source "node") (include "atoll.lease" .) }}
    # The Kubernetes API: its Service port and its target port.
    - ports:
        - {port: 443, protocol: TCP}
        - {port: 6443, protocol: TCP}
      {{- with .Values.failover.apiServerSelectors }}
      to:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
    {{- if $link.enabled }}
    # The routers of the regions that `atoll region link` has linked.
    - ports:
        {{- range $link.remotePorts | default (list $link.port) }}
        - {port: {{ int . }}, protocol: TCP}
        {{- end }}
    {{- end }}
    {{- range $name, $region := .Values.regions }}
    # The routers of the region {{ $name }}.
    - ports:
        {{- range $region.routers }}
        {{- $port := regexFind ":[0-9]+$" (urlParse .).host | trimPrefix ":" }}
        - {port: {{ $port | default (ternary 443 80 (hasPrefix "https://" .)) }}, protocol: TCP}
        {{- end }}
    {{- end }}
    {{- with $policy.extraEgress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- end }}
{{- end }}
