{{- with include "atoll.lease" . }}
# A router that cannot serve learns through this Lease whether another one can.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ . }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "atoll.labels" $ | nindent 4 }}
  {{- include "atoll.annotations" (dict "root" $ "indent" 2) }}
rules:
  # Server-side apply creates by name. The chart has no Lease of its own, as GitOps tools skip that kind.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ . | quote }}]
    verbs: [get, create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ . }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "atoll.labels" $ | nindent 4 }}
  {{- include "atoll.annotations" (dict "root" $ "indent" 2) }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ . }}
subjects:
  - kind: ServiceAccount
    name: {{ include "atoll.serviceAccountName" $ }}
    namespace: {{ $.Release.Namespace }}
{{- end }}
