{{- /* `helm test`: the cluster is healthy through its Service, and every pod is a member that answers. */ -}}
{{- $members := list -}}
{{- range until (int .Values.replicas) -}}
  {{- $members = append $members (printf "%s://%s:2379" (include "synod.scheme" $) (include "synod.host" (list $ .))) -}}
{{- end -}}
{{- /* Each check has its own pod, because `helm test --logs` cannot read a pod with two containers. */ -}}
{{- range $check, $args := dict "health" (list "status") "members" (list "status" "--per-endpoint" "--endpoints" (join "," $members)) }}
---
apiVersion: v1
kind: Pod
{{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation" }}
{{- $pod := include "synod.podMetadata" (list $ "test" $hook) | fromYaml }}
metadata: {{- merge (include "synod.metadata" (list $ (print "-test-" $check)) | fromYaml) $pod | toYaml | nindent 2 }}
spec:
  {{- include "synod.pod" (list $ "test") | trim | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: status
      {{- include "synod.container" $ | nindent 6 }}
      {{- include "synod.clientResources" $ | nindent 6 }}
      args: {{ toJson $args }}
      env: {{- include "synod.login" (list $ "root") | nindent 8 }}
      volumeMounts:
        - {name: secrets, mountPath: /etc/synod, readOnly: true}
  volumes: {{- include "synod.secrets" (dict "top" $ "tls" (include "synod.clientFiles" (list $ "root") | splitList " ") "credentials" list) | nindent 4 }}
{{- end }}
