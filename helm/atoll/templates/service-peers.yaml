# DNS names for peer discovery, which must work before the pods are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "atoll.peers" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "atoll.labels" . | nindent 4 }}
  {{- include "atoll.annotations" (dict "root" . "indent" 2) }}
spec:
  type: ClusterIP
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "atoll.nodeLabels" . | nindent 4 }}
  ports:
    {{- range $name, $port := dict "http" .Values.ports.router "storage" .Values.ports.storage "gossip" .Values.ports.membership "sync" .Values.ports.antiEntropy }}
    - name: {{ $name }}
      port: {{ int $port }}
      targetPort: {{ $name }}
      protocol: TCP
      {{- /* A service mesh must pass peer traffic through unchanged. The router port is the same as in the client Service. */}}
      appProtocol: {{ eq $name "http" | ternary (include "atoll.scheme" $) "tcp" }}
    {{- end }}
