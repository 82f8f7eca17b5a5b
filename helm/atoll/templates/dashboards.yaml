{{- if .Values.metrics.dashboards.enabled }}
{{- $dashboards := .Values.metrics.dashboards }}
{{- range $path, $content := .Files.Glob "dashboards/*.json" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ printf "%s-dashboard-%s" (include "atoll.fullname" $) (trimSuffix ".json" (base $path)) | trunc 63 | trimSuffix "-" }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "atoll.labels" $ | nindent 4 }}
    {{ $dashboards.label }}: {{ $dashboards.labelValue | quote }}
  {{- include "atoll.annotations" (dict "root" $ "indent" 2 "extra" (merge (dict "grafana_folder" $dashboards.folder) $dashboards.annotations)) }}
data:
  {{- /* Grafana's sidecar writes the files of all charts into one directory. */}}
  atoll-{{ base $path }}: |
    {{- $.Files.Get $path | replace (include "atoll.runbooks" $) $.Values.metrics.prometheusRule.runbookBaseUrl | nindent 4 }}
{{- end }}
{{- end }}
