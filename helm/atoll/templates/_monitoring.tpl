{{/* Non-empty if the objects of the Prometheus operator are rendered. Without a cluster, Helm knows no custom APIs. */}}
{{- define "atoll.hasMonitoring" -}}
{{- if or (include "atoll.gitops" .) (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1") }}true{{ end -}}
{{- end -}}

{{/*
Fails unless each key of `disabled` is ALERT or ALERT/CONDITION. For a condition that is named like an alert, it gives the right key.
Such a key may be false, because `--set` cannot always remove a reused value.
*/}}
{{- define "atoll.checkDisabledAlerts" -}}
{{- $keys := list -}}
{{- $meant := dict -}}
{{- range $group := .groups -}}
  {{- range $rule := $group.rules -}}
    {{- $keys = append $keys $rule.alert -}}
    {{- with $rule.labels.condition -}}
      {{- $key := printf "%s/%s" $rule.alert . -}}
      {{- $keys = append $keys $key -}}
      {{- $_ := set $meant (printf "Atoll%s" .) $key -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- range $name, $isDisabled := .disabled -}}
  {{- $key := get $meant $name -}}
  {{- if and $key $isDisabled -}}
    {{- fail (printf "metrics.prometheusRule.disabled: %s is a condition of another alert; remove this key or set it to false, and set %s" $name $key) -}}
  {{- else if not (or $key (has $name $keys)) -}}
    {{- fail (printf "metrics.prometheusRule.disabled: there is no alert %s" $name) -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* The enabled rules of the rules file. They select only this release's pods, and their alerts have its name. */}}
{{- define "atoll.ruleGroups" -}}
{{- $values := .Values.metrics.prometheusRule -}}
{{- $file := .Files.Get "rules/atoll.rules.yaml" | replace (include "atoll.runbooks" .) $values.runbookBaseUrl -}}
{{- $disabled := $values.disabled | default dict -}}
{{- $all := (fromYaml $file).groups -}}
{{- include "atoll.checkDisabledAlerts" (dict "groups" $all "disabled" $disabled) -}}
{{- $metric := printf `${0}{namespace=%q,pod=~"%s-[0-9]+"}` .Release.Namespace (include "atoll.fullname" .) -}}
{{- $groups := list -}}
{{- range $group := $all -}}
  {{- $rules := list -}}
  {{- range $rule := $group.rules -}}
    {{- $condition := printf "%s/%s" $rule.alert (get $rule.labels "condition") -}}
    {{- if not (or (get $disabled $rule.alert) (get $disabled $condition)) -}}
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
