{{- if not .Values.clusterSecret.existingSecret }}
{{- $name := include "atoll.clusterSecretName" . }}
{{- $key := .Values.clusterSecret.key }}
{{- /* The value in the cluster is kept: contexts are signed with it, and all hosts must agree. */ -}}
{{- $live := (lookup "v1" "Secret" .Release.Namespace $name | default dict).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "atoll.labels" . | nindent 4 }}
  {{- include "atoll.secretAnnotations" (dict "root" .) }}
type: Opaque
data:
  {{ $key }}: {{ get $live $key | default (randAlphaNum 40 | b64enc) | quote }}
{{- end }}
{{- if and .Values.peerAuth.enabled (not .Values.peerAuth.existingSecret) }}
---
{{- $name := include "atoll.peerAuthName" . }}
{{- $key := .Values.peerAuth.key }}
{{- $live := (lookup "v1" "Secret" .Release.Namespace $name | default dict).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "atoll.labels" . | nindent 4 }}
  {{- include "atoll.secretAnnotations" (dict "root" .) }}
type: Opaque
data:
  {{ $key }}: {{ get $live $key | default (randAlphaNum 43 | b64enc) | quote }}
{{- end }}
{{- if and .Values.auth.enabled (not .Values.auth.existingSecret) }}
---
{{- $name := include "atoll.authName" . }}
{{- $live := (lookup "v1" "Secret" .Release.Namespace $name | default dict).data | default dict }}
{{- /* 43 letters and digits, of which the last is A, are 32 bytes in base64url. */ -}}
{{- $text := get $live .Values.auth.adminKey | b64dec | default (printf "atoll_admin_%sA" (randAlphaNum 42)) }}
{{- $version := dict "version" 1 "sha256" (sha256sum $text) "created_at" (now | date "2006-01-02T15:04:05Z07:00") }}
{{- $entry := dict "id" "admin" "scopes" (list "read" "write" "delete" "list" "admin") "buckets" (list "*") "versions" (list $version) }}
{{- $file := dict "format" 1 "keys" (list $entry) | toPrettyJson }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "atoll.labels" . | nindent 4 }}
  {{- include "atoll.secretAnnotations" (dict "root" .) }}
type: Opaque
data:
  {{ .Values.auth.adminKey }}: {{ $text | b64enc | quote }}
  {{ .Values.auth.key }}: {{ get $live .Values.auth.key | default ($file | b64enc) | quote }}
{{- end }}
{{- if and .Values.tls.enabled (not .Values.tls.existingSecret) }}
---
{{- /* One certificate for all hosts, signed by a CA that is never replaced; README.md explains its names. It is valid
for two years. An upgrade in the second year renews it, as does a change of tls.extraNames; running hosts reload
it. */}}
{{- $name := include "atoll.tlsName" . }}
{{- $found := lookup "v1" "Secret" .Release.Namespace $name | default dict }}
{{- $data := $found.data | default dict }}
{{- $year := mul 365 86400 }}
{{- $now := now | unixEpoch | int64 }}
{{- $renew := dig "metadata" "annotations" "atoll/renew-after" "0" $found | int64 }}
{{- $extra := .Values.tls.extraNames }}
{{- $renamed := ne (join "," $extra) (dig "metadata" "annotations" "atoll/extra-names" "" $found) }}
{{- if or (not (hasKey $data "tls.crt")) (and (hasKey $data "ca.key") (or $renamed (gt $now $renew))) }}
{{- $ca := dict }}
{{- if hasKey $data "ca.key" }}
{{- $ca = buildCustomCert (get $data "ca.crt") (get $data "ca.key") }}
{{- else }}
{{- $ca = genCA (printf "%s.%s" (include "atoll.fullname" .) .Release.Namespace) 7300 }}
{{- end }}
{{- $domain := include "atoll.peersDomain" . }}
{{- $service := printf "%s.%s.svc" (include "atoll.fullname" .) .Release.Namespace }}
{{- $names := list $domain (printf "*.%s" $domain) (printf "%s.%s" $service .Values.clusterDomain) $service }}
{{- $addresses := list }}
{{- range $extra }}
{{- if regexMatch "^[0-9.]+$|:" . }}
{{- $addresses = append $addresses . }}
{{- else }}
{{- $names = append $names . }}
{{- end }}
{{- end }}
{{- $host := genSignedCert $domain $addresses $names 730 $ca }}
{{- $data = dict "ca.crt" (b64enc $ca.Cert) "ca.key" (b64enc $ca.Key) "tls.crt" (b64enc $host.Cert) "tls.key" (b64enc $host.Key) }}
{{- $renew = add $now $year }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "atoll.labels" . | nindent 4 }}
  {{- include "atoll.secretAnnotations" (dict "root" . "extra" (dict "atoll/renew-after" (toString $renew) "atoll/extra-names" (join "," $extra))) }}
type: Opaque
data:
  {{- range $key, $value := $data }}
  {{ $key }}: {{ $value | quote }}
  {{- end }}
{{- end }}
