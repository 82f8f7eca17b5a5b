{{- /* Decommissions hosts before `helm upgrade` or `helm rollback` deletes their pods. If the hook fails, nothing is
deleted. */ -}}
{{- if .Values.membership.decommissionOnScaleDown.enabled }}
{{- $settings := .Values.membership.decommissionOnScaleDown }}
{{- $fullname := include "atoll.fullname" . }}
{{- $target := int (include "atoll.replicas" .) }}
{{- $find := list (printf "--prefix=%s-" $fullname) (printf "--ordinals-from=%d" $target) }}
{{- $jobs := dict }}
{{- /* A rollback replays the target revision's hooks without rendering them, so the hosts to remove are determined at
run time. */ -}}
{{- $_ := set $jobs "pre-rollback" $find }}
{{- $always := or (eq $settings.detect "always") (include "atoll.gitops" .) }}
{{- if $always }}
{{- $_ := set $jobs "pre-upgrade" $find }}
{{- else }}
{{- $replicas := int (include "atoll.live" . | fromJson).hosts }}
{{- if gt $replicas $target }}
{{- $names := list }}
{{- range $ordinal := untilStep $target $replicas 1 }}
{{- $names = append $names (printf "%s-%d" $fullname $ordinal) }}
{{- end }}
{{- $_ := set $jobs "pre-upgrade" $names }}
{{- end }}
{{- end }}
{{- /* TLS may be optional in this revision while the running pods require it: during a rollback, or while TLS is being
disabled. Both schemes are then tried, if there is a CA. */ -}}
{{- $transition := and .Values.tls.enabled .Values.tls.optional }}
{{- $certificates := or .Values.tls.existingSecret (lookup "v1" "Secret" .Release.Namespace (include "atoll.tlsName" .)) }}
{{- range $hook, $nodes := $jobs }}
{{- $both := and $transition (or $certificates (eq $hook "pre-rollback")) }}
{{- /* A Job that runs whether or not hosts leave must not block the change that repairs an outage, or the first sync of
Argo CD. If DNS knows no pod to delete, it needs no cluster, no Secret and no service account of the release. */ -}}
{{- $unconditional := or $always (eq $hook "pre-rollback") }}
{{- $speaker := dict "trustsHosts" $both "mayLackSecrets" $unconditional "Values" $.Values "Release" $.Release "Chart" $.Chart "Capabilities" $.Capabilities "Template" $.Template }}
{{- $pod := include "atoll.helperPodSpec" $speaker | fromYaml }}
{{- $access := include "atoll.adminAccess" $speaker | fromYaml }}
{{- if $unconditional }}
{{- $_ := set $pod "serviceAccountName" "default" }}
{{- $domain := dict "name" "ATOLL_POD_DOMAIN" "value" (include "atoll.peersDomain" $) }}
{{- $_ := set $access "env" (append ($access.env | default list) $domain) }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ printf "%s-%s" $fullname (replace "pre-" "decommission-" $hook) }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "atoll.labels" $ | nindent 4 }}
    app.kubernetes.io/component: decommission
  {{- include "atoll.annotations" (dict "root" $ "indent" 2 "extra" (dict
        "helm.sh/hook" $hook
        "helm.sh/hook-output-log-policy" "hook-failed"
        "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded")) }}
spec:
  backoffLimit: 2
  activeDeadlineSeconds: {{ int $settings.activeDeadlineSeconds }}
  template:
    metadata:
      labels:
        {{- include "atoll.labels" $ | nindent 8 }}
        app.kubernetes.io/component: decommission
        {{ $fullname }}-client: "true"
      {{- include "atoll.annotations" (dict "root" $ "indent" 6) }}
    spec:
      {{- toYaml $pod | nindent 6 }}
      containers:
        - name: decommission
          image: {{ include "atoll.image" $ | quote }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: ["/usr/local/bin/atoll"]
          args:
            - decommission
            - --wait
            - --timeout-s={{ int $settings.activeDeadlineSeconds }}
            # Planning a large ring can be slow on busy hosts.
            - --timeout-ms=30000
            - --endpoint={{ include "atoll.survivors" $speaker }}
            {{- if and $always (eq $hook "pre-upgrade") }}
            - --absent-ok
            {{- end }}
            {{- range $nodes }}
            - {{ . | quote }}
            {{- end }}
          {{- with $access }}
          {{- toYaml . | nindent 10 }}
          {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            {{- toYaml $settings.resources | nindent 12 }}
          securityContext:
            {{- toYaml $.Values.containerSecurityContext | nindent 12 }}
{{- end }}
{{- end }}
