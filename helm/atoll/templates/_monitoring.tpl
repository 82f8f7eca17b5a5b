{{/* Non-empty if the objects of the Prometheus operator are rendered. Without a cluster, Helm knows no custom APIs. */}}
{{- define "atoll.hasMonitoring" -}}
{{- if or (include "atoll.gitops" .) (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1") }}true{{ end -}}
{{- end -}}

{{/* The enabled rules of the rules file. They select only this release's pods, and their alerts have its name. */}}
{{- define "atoll.ruleGroups" -}}
{{- $values := .Values.metrics.prometheusRule -}}
{{- $file := .Files.Get "rules/atoll.rules.yaml" | replace (include "atoll.runbooks" .) $values.runbookBaseUrl -}}
{{- $disabled := $values.disabled | default dict -}}
{{- range $name, $_ := $disabled -}}
  {{- if not (regexMatch (printf `alert: %s\s` (regexQuoteMeta $name)) $file) -}}
    {{- fail (printf "metrics.prometheusRule.disabled: there is no alert %s" $name) -}}
  {{- end -}}
{{- end -}}
{{- $metric := printf `${0}{namespace=%q,pod=~"%s-[0-9]+"}` .Release.Namespace (include "atoll.fullname" .) -}}
{{- $groups := list -}}
{{- range $group := (fromYaml $file).groups -}}
  {{- $rules := list -}}
  {{- range $rule := $group.rules -}}
    {{- if not (get $disabled $rule.alert) -}}
      {{- $expr := regexReplaceAll `\b((atoll|process)_\w+|up)\b` $rule.expr $metric | replace "}{" "," -}}
      {{- $_ := set $rule "expr" (replace "ALERTS{" (printf "ALERTS{release=%q," $.Release.Name) $expr) -}}
      {{- $_ := set $rule.labels "release" $.Release.Name -}}
      {{- $rules = append $rules $rule -}}
    {{- end -}}
  {{- end -}}
  {{- if $rules -}}
    {{- $groups = append $groups (set $group "rules" $rules) -}}
  {{- end -}}
{{- end -}}
{{- toYaml $groups -}}
{{- end -}}
