{{- if and .Values.metrics.podMonitor.enabled (include "atoll.hasMonitoring" .) }}
{{- $monitor := .Values.metrics.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "atoll.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "atoll.labels" . | nindent 4 }}
    {{- range $key, $value := $monitor.labels }}
    {{ $key }}: {{ $value | toString | quote }}
    {{- end }}
  {{- include "atoll.annotations" (dict "root" . "indent" 2) }}
spec:
  selector:
    matchLabels:
      {{- include "atoll.nodeLabels" . | nindent 6 }}
  podMetricsEndpoints:
    {{- range $port := list "http-metrics" "storage-metrics" "gossip-metrics" "sync-metrics" }}
    - port: {{ $port }}
      path: /metrics
      interval: {{ $monitor.interval }}
      scrapeTimeout: {{ $monitor.scrapeTimeout }}
      {{- if and $.Values.tls.metrics (include "atoll.encrypted" $) }}
      scheme: https
      tlsConfig:
        ca:
          {{- if $.Values.tls.trustBundle.configMap }}
          configMap:
            name: {{ $.Values.tls.trustBundle.configMap }}
            key: {{ $.Values.tls.trustBundle.key }}
          {{- else }}
          secret:
            name: {{ include "atoll.tlsName" $ }}
            key: ca.crt
          {{- end }}
        serverName: {{ include "atoll.peersDomain" $ | quote }}
      {{- end }}
      {{- with $monitor.relabelings }}
      relabelings:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $monitor.metricRelabelings }}
      metricRelabelings:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
{{- end }}
