{{- if .Values.backup.enabled }}
{{- $backup := .Values.backup }}
{{- $fullname := include "atoll.fullname" . }}
{{- if eq (empty $backup.location) (empty $backup.existingClaim) }}
{{- fail "backup.enabled needs either backup.location (s3://BUCKET/PREFIX) or backup.existingClaim" }}
{{- end }}
{{- $pod := include "atoll.helperPodSpec" . | fromYaml }}
{{- $access := include "atoll.adminAccess" . | fromYaml }}
{{- $env := concat ($access.env | default list) $backup.extraEnv }}
{{- $mounts := $access.volumeMounts | default list }}
{{- $volumes := $pod.volumes | default list }}
{{- range $name, $value := dict "AWS_ENDPOINT_URL" $backup.endpoint "AWS_REGION" $backup.region }}
{{- if $value }}
{{- $env = append $env (dict "name" $name "value" $value) }}
{{- end }}
{{- end }}
{{- range list (list $backup.encryptionSecret "backup-key" "key" "ATOLL_BACKUP_KEY_FILE") (list $backup.caSecret "backup-ca" "ca.crt" "AWS_CA_BUNDLE") }}
{{- if first . }}
{{- $name := index . 1 }}
{{- $file := index . 2 }}
{{- $volumes = append $volumes (dict "name" $name "secret" (dict "secretName" (first .) "defaultMode" 0400 "items" (list (dict "key" $file "path" $file)))) }}
{{- $mounts = append $mounts (dict "name" $name "mountPath" (printf "/etc/atoll/%s" $name) "readOnly" true) }}
{{- $env = append $env (dict "name" (last .) "value" (printf "/etc/atoll/%s/%s" $name $file)) }}
{{- end }}
{{- end }}
{{- with $backup.existingClaim }}
{{- $volumes = append $volumes (dict "name" "backups" "persistentVolumeClaim" (dict "claimName" .)) }}
{{- $mounts = append $mounts (dict "name" "backups" "mountPath" "/backups") }}
{{- end }}
{{- $_ := set $pod "volumes" $volumes }}
{{- with $backup.serviceAccountName }}
{{- $_ := set $pod "serviceAccountName" . }}
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $fullname }}-backup
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "atoll.labels" . | nindent 4 }}
    app.kubernetes.io/component: backup
  {{- include "atoll.annotations" (dict "root" . "indent" 2) }}
spec:
  {{- with int $backup.everyMinutes }}
  schedule: {{ printf "%s * * * *" (ternary "0" (printf "*/%d" .) (eq . 60)) | quote }}
  # Without it, the controller counts every run that a long first backup has displaced.
  startingDeadlineSeconds: {{ mul . 60 }}
  {{- else }}
  schedule: {{ $backup.schedule | quote }}
  {{- end }}
  {{- with $backup.timeZone }}
  timeZone: {{ . | quote }}
  {{- end }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A retry resumes the failed backup.
      backoffLimit: 4
      activeDeadlineSeconds: {{ int $backup.activeDeadlineSeconds }}
      template:
        metadata:
          labels:
            {{- $labels := dict "app.kubernetes.io/component" "backup" (printf "%s-client" $fullname) "true" }}
            {{- range $key, $value := merge $labels (include "atoll.selectorLabels" . | fromYaml) $backup.podLabels (include "atoll.labels" . | fromYaml) }}
            {{ $key }}: {{ $value | toString | quote }}
            {{- end }}
          {{- include "atoll.annotations" (dict "root" . "indent" 10 "extra" $backup.podAnnotations) }}
        spec:
          {{- toYaml $pod | nindent 10 }}
          containers:
            - name: backup
              image: {{ include "atoll.image" . | quote }}
              imagePullPolicy: {{ .Values.image.pullPolicy }}
              command: ["/usr/local/bin/atoll"]
              args:
                - backup
                - {{ printf "--out=%s" ($backup.location | default (printf "/backups/%s" $fullname)) | quote }}
                {{- with int $backup.keepLast }}
                - --keep-last={{ . }}
                {{- end }}
                {{- with int $backup.keepDays }}
                - --keep-days={{ . }}
                {{- end }}
                {{- if int $backup.everyMinutes }}
                - --renew-within-days=12
                - --thin-after-days=2
                {{- end }}
                - --alert-after-hours={{ int $backup.alertAfterHours }}
                - --timeout-ms=30000
                - --endpoint={{ include "atoll.scheme" . }}://{{ $fullname }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:{{ int .Values.service.port }}
                {{- range $backup.extraArgs }}
                - {{ . | quote }}
                {{- end }}
              {{- with $backup.credentialsSecret }}
              envFrom:
                - secretRef:
                    name: {{ . | quote }}
              {{- end }}
              {{- with $env }}
              env:
                {{- toYaml . | nindent 16 }}
              {{- end }}
              {{- with $mounts }}
              volumeMounts:
                {{- toYaml . | nindent 16 }}
              {{- end }}
              resources:
                {{- toYaml $backup.resources | nindent 16 }}
              securityContext:
                {{- toYaml .Values.containerSecurityContext | nindent 16 }}
{{- end }}
