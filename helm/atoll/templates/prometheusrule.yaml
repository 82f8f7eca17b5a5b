{{- if and .Values.metrics.prometheusRule.enabled (include "atoll.hasMonitoring" .) }}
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
  groups:
    {{- include "atoll.ruleGroups" . | nindent 4 }}
{{- end }}
