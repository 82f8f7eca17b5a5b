{{- include "atoll.validate" . }}
{{- $v := .Values }}
{{- $nodeLabels := include "atoll.nodeLabels" . | fromYaml }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "atoll.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "atoll.labels" . | nindent 4 }}
    app.kubernetes.io/component: node
  {{- include "atoll.annotations" (dict "root" . "indent" 2) }}
spec:
  replicas: {{ include "atoll.replicas" . }}
  serviceName: {{ include "atoll.peers" . }}
  podManagementPolicy: {{ $v.podManagementPolicy }}
  minReadySeconds: {{ int $v.minReadySeconds }}
  revisionHistoryLimit: {{ int $v.revisionHistoryLimit }}
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      partition: {{ int $v.updateStrategy.partition }}
  selector:
    matchLabels:
      {{- toYaml $nodeLabels | nindent 6 }}
  {{- if $v.persistence.enabled }}
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: {{ $v.persistence.retentionPolicy.whenDeleted }}
    whenScaled: {{ $v.persistence.retentionPolicy.whenScaled }}
  {{- end }}
  template:
    metadata:
      # Omits the chart and tool versions, so that changing them restarts no pod.
      labels:
        {{- toYaml $nodeLabels | nindent 8 }}
        {{- range $key, $value := merge (dict) $v.podLabels $v.commonLabels }}
        {{ $key }}: {{ $value | toString | quote }}
        {{- end }}
      annotations:
        kubectl.kubernetes.io/default-container: storage-node
        {{- if not $v.existingConfigMap }}
        checksum/config: {{ include "atoll.configFiles" . | sha256sum }}
        {{- end }}
        {{- $opaque := printf "%d,%d,%d" (int $v.ports.storage) (int $v.ports.membership) (int $v.ports.antiEntropy) }}
        {{- with include "atoll.redisPort" . }}{{ $opaque = printf "%s,%s" $opaque . }}{{ end }}
        {{- range $key, $value := merge (dict) $v.podAnnotations $v.commonAnnotations (dict "config.linkerd.io/opaque-ports" $opaque) }}
        {{ $key }}: {{ $value | toString | quote }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "atoll.serviceAccountName" . }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ int $v.terminationGracePeriodSeconds }}
      securityContext:
        {{- toYaml $v.podSecurityContext | nindent 8 }}
      {{- with $v.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $v.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with $v.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $v.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if $v.affinity }}
      affinity:
        {{- toYaml $v.affinity | nindent 8 }}
      {{- else if ne $v.podAntiAffinity.type "none" }}
      {{- $term := dict "topologyKey" $v.podAntiAffinity.topologyKey "labelSelector" (dict "matchLabels" $nodeLabels) }}
      affinity:
        podAntiAffinity:
          {{- if eq $v.podAntiAffinity.type "hard" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            {{- toYaml (list $term) | nindent 12 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- toYaml (list (dict "weight" 100 "podAffinityTerm" $term)) | nindent 12 }}
          {{- end }}
      {{- end }}
      {{- with $v.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- range . }}
        {{- $selected := hasKey . "labelSelector" | ternary . (merge (dict "labelSelector" (dict "matchLabels" $nodeLabels)) .) }}
        {{- toYaml (list $selected) | nindent 8 }}
        {{- end }}
      {{- end }}
      {{- $authMounts := $v.auth.enabled | ternary (list (dict "name" "auth" "mountPath" "/etc/atoll/auth" "readOnly" true)) list }}
      {{- $directMounts := include "atoll.hostsProven" . | empty | ternary list $authMounts }}
      {{- $secretMount := dict "name" "cluster-secret" "mountPath" "/etc/atoll/cluster-secret" "readOnly" true }}
      {{- $accountMount := dict "name" "account" "mountPath" "/var/run/secrets/kubernetes.io/serviceaccount" "readOnly" true }}
      # Started one at a time in this order, and stopped in reverse order.
      initContainers:
        {{- if and $v.membership.autoJoin $v.persistence.enabled }}
        {{- /* After a scale-down and scale-up, a pod finds the volume of a permanently removed node. */}}
        {{- include "atoll.preparation" (dict
              "root" . "name" "set-aside" "args" (list "set-aside" "/var/lib/atoll")
              "mounts" (list (dict "name" "data" "mountPath" "/var/lib/atoll"))) | nindent 8 }}
        {{- end }}
        {{- if eq $v.zone.source "node" }}
        {{- $node := dict "name" "NODE" "valueFrom" (dict "fieldRef" (dict "fieldPath" "spec.nodeName")) }}
        {{- include "atoll.preparation" (dict
              "root" . "name" "zone" "env" (list $node)
              "args" (list "kube-zone" "$(NODE)" (printf "--label=%s" $v.zone.labelKey) "--out=/tmp/zone")
              "mounts" (list (dict "name" "tmp" "mountPath" "/tmp") $accountMount)) | nindent 8 }}
        {{- end }}
        {{- include "atoll.container" (dict
              "root" . "name" "membership-svc" "values" $v.membershipSvc "sidecar" true
              "port" (dict "name" "gossip" "number" $v.ports.membership)
              "metricsPort" (dict "name" "gossip-metrics" "number" $v.ports.membershipMetrics)
              "config" "membership.toml" "dataPath" "/var/lib/atoll/membership"
              "env" (include "atoll.membershipEnv" . | fromYamlArray)) | nindent 8 }}
        {{- include "atoll.container" (dict
              "root" . "name" "storage-node" "values" $v.storage "sidecar" true
              "port" (dict "name" "storage" "number" $v.ports.storage)
              "metricsPort" (dict "name" "storage-metrics" "number" $v.ports.storageMetrics)
              "config" "storage.toml" "dataPath" "/var/lib/atoll/storage"
              "mounts" (prepend $directMounts $secretMount)) | nindent 8 }}
      containers:
        {{- $routerEnv := list }}
        {{- $routerMounts := $authMounts }}
        {{- $readiness := dict }}
        {{- with include "atoll.lease" . }}
        {{- /* Not in the ConfigMap, so that it also applies with existingConfigMap. */}}
        {{- $routerEnv = list (dict "name" "ATOLL_KUBERNETES_LEASE" "value" (printf "%s/%s" $.Release.Namespace .)) }}
        {{- $routerMounts = append $authMounts $accountMount }}
        {{- $readiness = dict "path" "/servingz/or-last-resort" "periodSeconds" 1 }}
        {{- end }}
        {{- $lifecycle := dict }}
        {{- if gt (int $v.router.preStopSleepSeconds) 0 }}
        {{- $lifecycle = dict "preStop" (dict "sleep" (dict "seconds" (int $v.router.preStopSleepSeconds))) }}
        {{- end }}
        {{- include "atoll.container" (dict
              "root" . "name" "request-router" "values" $v.router "sidecar" false
              "port" (dict "name" "http" "number" $v.ports.router)
              "metricsPort" (dict "name" "http-metrics" "number" $v.ports.routerMetrics)
              "redisPort" (include "atoll.redisPort" .)
              "config" "router.toml" "dataPath" "/var/lib/atoll/router"
              "env" $routerEnv "mounts" $routerMounts "readiness" $readiness
              "lifecycle" $lifecycle) | nindent 8 }}
        {{- $regionMounts := list }}
        {{- range $name, $region := $v.regions }}
        {{- if $region.existingSecret }}
        {{- $regionMounts = append $regionMounts (dict "name" (printf "region-%s" $name) "mountPath" (printf "/etc/atoll/regions/%s" $name) "readOnly" true) }}
        {{- end }}
        {{- end }}
        {{- include "atoll.container" (dict
              "root" . "name" "anti-entropy-worker" "values" $v.antiEntropy "sidecar" false
              "port" (dict "name" "sync" "number" $v.ports.antiEntropy)
              "metricsPort" (dict "name" "sync-metrics" "number" $v.ports.antiEntropyMetrics)
              "mounts" $regionMounts
              "config" "anti-entropy.toml" "dataPath" "/var/lib/atoll/worker") | nindent 8 }}
      volumes:
        - name: config
          configMap:
            name: {{ include "atoll.configMapName" . }}
        - name: cluster-secret
          secret:
            secretName: {{ include "atoll.clusterSecretName" . }}
            # Kubernetes adds the group's read permission for fsGroup.
            defaultMode: 0400
            items:
              - key: {{ $v.clusterSecret.key }}
                path: {{ $v.clusterSecret.key }}
        {{- if $v.peerAuth.enabled }}
        - name: peer-auth
          secret:
            secretName: {{ include "atoll.peerAuthName" . }}
            defaultMode: 0400
            items:
              - key: {{ $v.peerAuth.key }}
                path: {{ $v.peerAuth.key }}
        {{- end }}
        {{- if $v.tls.enabled }}
        - name: tls
          {{- if $v.tls.trustBundle.configMap }}
          projected:
            defaultMode: 0400
            sources:
              - secret:
                  name: {{ include "atoll.tlsName" . }}
                  items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}]
              - configMap:
                  name: {{ $v.tls.trustBundle.configMap }}
                  items: [{key: {{ $v.tls.trustBundle.key }}, path: ca.crt}]
          {{- else }}
          secret:
            secretName: {{ include "atoll.tlsName" . }}
            defaultMode: 0400
            items:
              {{- range list "tls.crt" "tls.key" "ca.crt" }}
              - {key: {{ . }}, path: {{ . }}}
              {{- end }}
          {{- end }}
        {{- end }}
        {{- if $v.auth.enabled }}
        # Excludes the plaintext admin key.
        - name: auth
          secret:
            secretName: {{ include "atoll.authName" . }}
            defaultMode: 0400
            items:
              - key: {{ $v.auth.key }}
                path: {{ $v.auth.key }}
        {{- end }}
        {{- range $name, $region := $v.regions }}
        {{- with $region.existingSecret }}
        - name: region-{{ $name }}
          secret:
            secretName: {{ . }}
            defaultMode: 0400
        {{- end }}
        {{- end }}
        - name: tmp
          emptyDir:
            sizeLimit: 16Mi
        {{- if or (eq $v.zone.source "node") (include "atoll.lease" .) }}
        # Only for the router's Lease, and for the container that asks for the zone.
        - name: account
          projected:
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 600}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
        {{- end }}
        {{- if not $v.persistence.enabled }}
        - name: data
          emptyDir: {}
        {{- end }}
        {{- with $v.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- if $v.persistence.enabled }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels:
          {{- toYaml $nodeLabels | nindent 10 }}
        {{- with $v.persistence.annotations }}
        annotations:
          {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes:
          {{- toYaml $v.persistence.accessModes | nindent 10 }}
        {{- if eq $v.persistence.storageClass "-" }}
        storageClassName: ""
        {{- else if $v.persistence.storageClass }}
        storageClassName: {{ $v.persistence.storageClass | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ $v.persistence.size | quote }}
  {{- end }}
