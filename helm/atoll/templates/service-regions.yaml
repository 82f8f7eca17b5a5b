{{- $link := .Values.regionLink }}
{{- if $link.enabled }}
# For other regions: the HTTP port of the routers, and never the Redis port.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "atoll.fullname" . }}-regions
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "atoll.labels" . | nindent 4 }}
  {{- include "atoll.annotations" (dict "root" . "indent" 2 "extra" $link.annotations) }}
spec:
  type: {{ $link.type }}
  {{- if ne $link.type "ClusterIP" }}
  # Keeps the address of the caller, which the network policy checks.
  externalTrafficPolicy: Local
  {{- end }}
  {{- if and $link.sourceRanges (eq $link.type "LoadBalancer") }}
  loadBalancerSourceRanges:
    {{- toYaml $link.sourceRanges | nindent 4 }}
  {{- end }}
  {{- with $link.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  {{- if and $link.loadBalancerClass (eq $link.type "LoadBalancer") }}
  loadBalancerClass: {{ $link.loadBalancerClass | quote }}
  {{- end }}
  selector:
    {{- include "atoll.nodeLabels" . | nindent 4 }}
  ports:
    - name: http
      port: {{ int $link.port }}
      targetPort: http
      protocol: TCP
      appProtocol: {{ include "atoll.scheme" . }}
{{- end }}
