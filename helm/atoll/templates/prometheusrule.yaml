{{- if and .Values.metrics.prometheusRule.enabled (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1") }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "atoll.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "atoll.labels" . | nindent 4 }}
    {{- range $key, $value := .Values.metrics.prometheusRule.labels }}
    {{ $key }}: {{ $value | toString | quote }}
    {{- end }}
  {{- include "atoll.annotations" (dict "root" . "indent" 2) }}
spec:
  {{- /* Only the runbook URLs are replaced: alert annotations contain Prometheus templates. */}}
  {{- .Files.Get "rules/atoll.rules.yaml" | replace (include "atoll.runbooks" .) .Values.metrics.prometheusRule.runbookBaseUrl | nindent 2 }}
{{- end }}
