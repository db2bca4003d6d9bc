{{- if .Values.tls.certManager.enabled }}
{{- $name := include "synod.name" . }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {{- include "synod.metadata" (list . "-self-signed") | nindent 2 }}
spec:
  selfSigned: {}
{{- range $side, $names := include "synod.certificateNames" . | fromYaml }}
{{- $issuer := ternary $.Values.tls.certManager.clientIssuer dict (eq $side "client") }}
{{- $own := dict "kind" "Issuer" "name" (printf "%s-%s-ca" $name $side) }}
{{- $logins := and (eq $side "client") $.Values.tls.clientCertAuth }}
{{- if or $logins (not $issuer) }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "synod.metadata" (list $ (printf "-%s-ca" $side)) | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $own.name }}
  secretName: {{ $own.name }}
  duration: 175200h
  # A new key would invalidate the certificates that are in use.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {kind: Issuer, name: {{ $name }}-self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {{- include "synod.metadata" (list $ (printf "-%s-ca" $side)) | nindent 2 }}
spec:
  ca: {secretName: {{ $own.name }}}
{{- end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "synod.metadata" (list $ (printf "-%s-tls" $side)) | nindent 2 }}
spec:
  secretName: {{ $name }}-{{ $side }}-tls
  dnsNames: {{ toJson $names }}
  ipAddresses: [127.0.0.1]
  usages: [digital signature, server auth{{ if eq $side "peer" }}, client auth{{ end }}]
  privateKey: {algorithm: ECDSA, size: 256}
  # Members warn 30 days before a certificate expires.
  duration: 8760h
  issuerRef: {{ $issuer | default $own | toJson }}
{{- /* The users' issuer can sign a certificate for root, so it is never a shared one. */}}
{{- range ternary (include "synod.users" $ | splitList " ") list ($logins | default false) }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "synod.metadata" (list $ (printf "-login-%s-tls" .)) | nindent 2 }}
spec:
  secretName: {{ $name }}-login-{{ . }}-tls
  commonName: {{ quote . }}
  usages: [digital signature, client auth]
  privateKey: {algorithm: ECDSA, size: 256}
  duration: 8760h
  issuerRef: {{ toJson $own }}
{{- end }}
{{- end }}
{{- end }}
