{{/* One of the four processes as a container. Call with a dict: root, name, values (its section),
port and metricsPort (dicts of name and number), config (its file), dataPath, sidecar (bool), redisPort,
env (list), mounts (list), lifecycle (dict), readiness (dict of path and periodSeconds). */}}
{{- define "atoll.container" -}}
{{- $root := .root -}}
- name: {{ .name }}
  image: {{ include "atoll.image" $root | quote }}
  imagePullPolicy: {{ $root.Values.image.pullPolicy }}
  {{- if .sidecar }}
  # A native sidecar: started before what follows, stopped after it.
  restartPolicy: Always
  {{- end }}
  command: [{{ printf "/usr/local/bin/%s" .name | quote }}]
  args:
    - --config=/etc/atoll/config/{{ .config }}
    {{- range .values.extraArgs }}
    - {{ . | quote }}
    {{- end }}
  {{- with concat (default (list) .env) .values.extraEnv }}
  env:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .values.extraEnvFrom }}
  envFrom:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  ports:
    - name: {{ .port.name }}
      containerPort: {{ int .port.number }}
      protocol: TCP
    - name: {{ .metricsPort.name }}
      containerPort: {{ int .metricsPort.number }}
      protocol: TCP
    {{- with .redisPort }}
    - name: redis
      containerPort: {{ . }}
      protocol: TCP
    {{- end }}
  startupProbe:
    {{- include "atoll.probe" (dict "root" $root "path" "/livez" "port" .metricsPort.name "values" .values.startupProbe "defaults" (dict "periodSeconds" 1 "failureThreshold" 60 "timeoutSeconds" 2)) | nindent 4 }}
  livenessProbe:
    {{- include "atoll.probe" (dict "root" $root "path" "/livez" "port" .metricsPort.name "values" .values.livenessProbe "defaults" (dict "periodSeconds" 10 "failureThreshold" 6 "timeoutSeconds" 5)) | nindent 4 }}
  readinessProbe:
    {{- include "atoll.probe" (dict "root" $root "path" ((.readiness).path | default "/readyz") "port" .metricsPort.name "values" .values.readinessProbe "defaults" (dict "periodSeconds" ((.readiness).periodSeconds | default 3) "failureThreshold" 2 "timeoutSeconds" 2)) | nindent 4 }}
  {{- with .lifecycle }}
  lifecycle:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  resources:
    {{- toYaml .values.resources | nindent 4 }}
  securityContext:
    {{- toYaml $root.Values.containerSecurityContext | nindent 4 }}
  volumeMounts:
    - name: config
      mountPath: /etc/atoll/config
      readOnly: true
    - name: data
      mountPath: {{ .dataPath }}
      subPath: {{ base .dataPath }}
    - name: tmp
      mountPath: /tmp
    {{- if $root.Values.peerAuth.enabled }}
    - name: peer-auth
      mountPath: /etc/atoll/peer-auth
      readOnly: true
    {{- end }}
    {{- if $root.Values.tls.enabled }}
    - name: tls
      mountPath: /etc/atoll/tls
      readOnly: true
    {{- end }}
    {{- with concat (default (list) .mounts) .values.extraVolumeMounts }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end -}}

{{/* An init container. Call with a dict: root, name, args, env, mounts. */}}
{{- define "atoll.preparation" -}}
{{- $root := .root -}}
- name: {{ .name }}
  image: {{ include "atoll.image" $root | quote }}
  imagePullPolicy: {{ $root.Values.image.pullPolicy }}
  command: ["/usr/local/bin/atoll"]
  args:
    {{- toYaml .args | nindent 4 }}
  {{- with .env }}
  env:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  resources:
    {{- toYaml $root.Values.membershipSvc.resources | nindent 4 }}
  securityContext:
    {{- toYaml $root.Values.containerSecurityContext | nindent 4 }}
  volumeMounts:
    {{- toYaml .mounts | nindent 4 }}
{{- end -}}

{{/* A probe on the metrics listener, which responds even if everything else is stuck. The kubelet does not verify TLS
certificates. */}}
{{- define "atoll.probe" -}}
{{- $get := dict "path" .path "port" .port -}}
{{- if .root.Values.tls.metrics }}{{ $_ := set $get "scheme" "HTTPS" }}{{ end -}}
{{- toYaml (merge (dict "httpGet" $get) (deepCopy .values) .defaults) -}}
{{- end -}}

{{/* Environment of the membership agent: what differs from pod to pod. */}}
{{- define "atoll.membershipEnv" -}}
{{- $domain := include "atoll.peersDomain" . -}}
- name: ATOLL_NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
{{- if eq .Values.zone.source "podLabel" }}
- name: ATOLL_ZONE
  valueFrom:
    fieldRef:
      fieldPath: {{ printf "metadata.labels['%s']" .Values.zone.labelKey }}
{{- else if eq .Values.zone.source "host" }}
- name: ATOLL_ZONE
  valueFrom:
    fieldRef:
      fieldPath: spec.nodeName
{{- else if eq .Values.zone.source "static" }}
- name: ATOLL_ZONE
  value: {{ .Values.zone.value | quote }}
{{- end }}
- name: ATOLL_ADVERTISE__ROUTER
  value: $(ATOLL_NAME).{{ $domain }}:{{ int .Values.ports.router }}
- name: ATOLL_ADVERTISE__STORAGE
  value: $(ATOLL_NAME).{{ $domain }}:{{ int .Values.ports.storage }}
- name: ATOLL_ADVERTISE__MEMBERSHIP
  value: $(ATOLL_NAME).{{ $domain }}:{{ int .Values.ports.membership }}
- name: ATOLL_ADVERTISE__WORKER
  value: $(ATOLL_NAME).{{ $domain }}:{{ int .Values.ports.antiEntropy }}
{{- end -}}
