{{- /* One Secret for each user, because a rollback would remove a later user's key from a shared one. */ -}}
{{- if and .Values.authentication.enabled (not .Values.authentication.existingSecret) }}
{{- range $user := include "synod.users" . | splitList " " }}
{{- $secret := lookup "v1" "Secret" $.Release.Namespace (printf "%s-user-%s" (include "synod.name" $) $user) }}
{{- $kept := $secret.data | default dict }}
{{- $password := get $kept "password" | b64dec | default (randAlphaNum 32) }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "synod.metadata" (list $ (print "-user-" $user)) | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep}
type: kubernetes.io/basic-auth
{{- include "synod.immutable" (list $ $secret) }}
data:
  username: {{ b64enc $user | quote }}
  password: {{ b64enc $password | quote }}
  {{- if eq $user "root" }}
  hash: {{ get $kept "hash" | default (htpasswd "root" $password | b64enc) | quote }}
  {{- end }}
{{- end }}
{{- end }}
