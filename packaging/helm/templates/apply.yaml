{{- $flags := list "--keep-members" "--timeout=5m" -}}
{{- if include "synod.bootstraps" . }}{{ $flags = append $flags "--bootstrap" }}{{ end -}}
{{- if .Values.authentication.setPasswords }}{{ $flags = append $flags "--set-passwords" }}{{ end -}}
{{- $pod := include "synod.applyPod" (dict "top" . "component" "apply" "flags" $flags) -}}
{{- $spec := printf "backoffLimit: 10\nactiveDeadlineSeconds: 900\ntemplate:%s" (nindent 2 $pod) -}}
# Bootstraps the cluster and creates users. As a post-install hook it would deadlock under --wait.
# It changes no members, because it may still be running while a later revision's hook shrinks the cluster.
# A Job cannot be changed, so its name depends on its spec.
apiVersion: batch/v1
kind: Job
metadata: {{- include "synod.metadata" (list . (printf "-apply-%d-%s" .Release.Revision (sha256sum $spec | trunc 8))) | nindent 2 }}
spec: {{- $spec | nindent 2 }}
