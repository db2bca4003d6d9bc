{{- /* One CA for clients and one for peers. No pod mounts their keys. Only a user's certificate has a common name. */ -}}
{{- $name := include "synod.name" . -}}
{{- $trusted := "" -}}
{{- if and .Values.tls.enabled (not .Values.tls.existingSecret) (not .Values.tls.certManager.enabled) }}
{{- range $side, $names := include "synod.certificateNames" . | fromYaml }}
{{- $keptCA := lookup "v1" "Secret" $.Release.Namespace (printf "%s-%s-ca" $name $side) }}
{{- $ca := dict }}
{{- with $keptCA }}
  {{- $ca = buildCustomCert (get .data "tls.crt") (get .data "tls.key") }}
{{- else }}
  {{- $ca = genCAWithKey (printf "%s-%s-ca" $name $side) 7300 (genPrivateKey "ecdsa") }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "synod.metadata" (list $ (printf "-%s-ca" $side)) | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep}
type: kubernetes.io/tls
{{- include "synod.immutable" (list $ $keptCA) }}
data:
  tls.crt: {{ b64enc $ca.Cert }}
  tls.key: {{ b64enc $ca.Key }}
{{- $leaves := dict $side (dict "user" "" "addresses" (list "127.0.0.1") "names" $names) }}
{{- if eq $side "client" }}
  {{- $trusted = $ca.Cert }}
  {{- range ternary (include "synod.users" $ | splitList " ") list ($.Values.tls.clientCertAuth | default false) }}
    {{- $_ := set $leaves (print "login-" .) (dict "user" . "addresses" list "names" list) }}
  {{- end }}
{{- end }}
{{- range $suffix, $leaf := $leaves }}
{{- $inputs := print $ca.Cert (join "," $leaf.names) | sha256sum }}
{{- $kept := lookup "v1" "Secret" $.Release.Namespace (printf "%s-%s-tls" $name $suffix) }}
{{- $certificate := dict }}
{{- if eq (dig "metadata" "annotations" "synod/inputs" "" $kept) $inputs }}
  {{- $certificate = buildCustomCert (get $kept.data "tls.crt") (get $kept.data "tls.key") }}
{{- else }}
  {{- $certificate = genSignedCertWithKey $leaf.user $leaf.addresses $leaf.names 3650 $ca (genPrivateKey "ecdsa") }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "synod.metadata" (list $ (printf "-%s-tls" $suffix)) | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep, synod/inputs: {{ quote $inputs }}}
type: kubernetes.io/tls
{{- include "synod.immutable" (list $ $kept) }}
data:
  ca.crt: {{ b64enc $ca.Cert }}
  tls.crt: {{ b64enc $certificate.Cert }}
  tls.key: {{ b64enc $certificate.Key }}
{{- end }}
{{- end }}
{{- end }}
{{- $generated := $trusted }}
{{- if and .Values.tls.enabled (not $generated) }}
  {{- $from := include "synod.tlsFile" (list . "client-ca.crt") | fromYaml }}
  {{- $trusted = dig "data" $from.key "" (lookup "v1" "Secret" .Release.Namespace $from.name) | b64dec }}
{{- end }}
{{- if $trusted }}
---
# For applications, which must not get the members' key.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "synod.metadata" (list . "-ca") | nindent 2 }}
{{- if $generated }}
{{- include "synod.immutable" (list . (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-ca"))) }}
{{- end }}
data:
  ca.crt: {{ quote $trusted }}
{{- end }}
