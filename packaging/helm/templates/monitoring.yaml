{{- $labels := dict "labels" (.Values.monitoring.labels | default dict) }}
{{- $archive := include "synod.archive" . }}
{{- if .Values.monitoring.podMonitor }}
{{- range $component := ternary (list "member") (list "member" "archiver") (empty $archive) }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- mergeOverwrite (include "synod.metadata" (list $ (print "-" $component)) | fromYaml) $labels | toYaml | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "synod.component" (list $ $component) | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      relabelings:
        # The pod name survives a restart, unlike the address.
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
        # SynodMemberDown watches the jobs that have "synod" in their name.
        - {action: replace, replacement: {{ ternary "synod" "archiver" (eq $component "member") }}, targetLabel: job}
{{- end }}
{{- end }}
{{- if .Values.monitoring.rules }}
{{- $groups := (.Files.Get "files/rules.yml" | fromYaml).groups }}
{{- if $archive }}{{ $groups = concat $groups (.Files.Get "files/archive-rules.yml" | fromYaml).groups }}{{ end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- mergeOverwrite (include "synod.metadata" (list . "") | fromYaml) $labels | toYaml | nindent 2 }}
spec:
  groups: {{- toYaml $groups | nindent 4 }}
{{- end }}
