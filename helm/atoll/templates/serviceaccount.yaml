{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "atoll.serviceAccountName" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "atoll.labels" . | nindent 4 }}
  {{- include "atoll.annotations" (dict "root" . "indent" 2 "extra" .Values.serviceAccount.annotations) }}
# Only the containers that use the Kubernetes API mount a token.
automountServiceAccountToken: false
{{- end }}
{{- if eq .Values.zone.source "node" }}
{{- $name := printf "%s-%s-zone" .Release.Namespace (include "atoll.fullname" .) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels:
    {{- include "atoll.labels" . | nindent 4 }}
  {{- include "atoll.annotations" (dict "root" . "indent" 2) }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "atoll.labels" . | nindent 4 }}
  {{- include "atoll.annotations" (dict "root" . "indent" 2) }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "atoll.serviceAccountName" . }}
    namespace: {{ .Release.Namespace }}
{{- end }}
