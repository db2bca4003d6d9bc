{{- define "synod.name" -}}
{{- $chart := lower .Chart.Name -}}
{{- .Values.fullnameOverride | default (ternary .Release.Name (printf "%s-%s" .Release.Name $chart) (and (eq $chart "synod") (contains $chart .Release.Name))) -}}
{{- end }}

{{/* These select all of the release's pods. */}}
{{- define "synod.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Takes (list $ COMPONENT). */}}
{{- define "synod.component" -}}
{{ include "synod.selector" (first .) }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* Takes (list $ SUFFIX). */}}
{{- define "synod.metadata" -}}
{{- $ := first . -}}
name: {{ include "synod.name" $ }}{{ last . }}
namespace: {{ $.Release.Namespace | quote }}
labels:
  {{- include "synod.selector" $ | nindent 2 }}
  app.kubernetes.io/managed-by: {{ $.Release.Service }}
  {{- with omit ($.Values.commonLabels | default dict) "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/managed-by" "app.kubernetes.io/component" }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{- define "synod.scheme" -}}
{{ ternary "https" "http" .Values.tls.enabled }}
{{- end }}

{{- define "synod.domain" -}}
{{ include "synod.name" . }}-members.{{ .Release.Namespace }}.svc
{{- end }}

{{/* Takes (list $ ORDINAL). */}}
{{- define "synod.host" -}}
{{ include "synod.name" (first .) }}-{{ last . }}.{{ include "synod.domain" (first .) }}
{{- end }}

{{- define "synod.endpoint" -}}
{{ include "synod.scheme" . }}://{{ include "synod.name" . }}.{{ .Release.Namespace }}.svc:2379
{{- end }}

{{- define "synod.token" -}}
{{ include "synod.name" . }}.{{ .Release.Namespace }}
{{- end }}

{{/* The ports for clients, as a map from name to number. */}}
{{- define "synod.clientPorts" -}}
client: 2379
{{- if .Values.zookeeper.enabled }}
zookeeper: 2181
{{- end }}
{{- if .Values.consul.enabled }}
consul: 8500
{{- end }}
{{- end }}

{{/* The archive's location, or nothing without an archiver. */}}
{{- define "synod.archive" -}}
{{ if .Values.archive.existingClaim }}/archive/{{ include "synod.name" . }}{{ else }}{{ .Values.archive.url }}{{ end }}
{{- end }}

{{/* All users, separated by spaces. */}}
{{- define "synod.users" -}}
root{{ if include "synod.archive" . }} archiver{{ end }}{{ range $user, $_ := .Values.users }} {{ $user }}{{ end }}
{{- end }}

{{/* The DNS names of the two certificates. The wildcards cover every size of the cluster. */}}
{{- define "synod.certificateNames" -}}
{{- $name := include "synod.name" . -}}
{{- $service := printf "%s.%s" $name .Release.Namespace -}}
{{- $members := list (printf "*.%s" (include "synod.domain" .)) (printf "*.%s.%s" (include "synod.domain" .) .Values.clusterDomain) -}}
{{- $services := list $name $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service .Values.clusterDomain) "localhost" -}}
peer: {{ toJson $members }}
client: {{ concat $members $services (.Values.tls.extraNames | default list) | toJson }}
{{- end }}

{{/* The Secret and key of a user's password or root's hash. Takes (list $ USER FIELD). */}}
{{- define "synod.credential" -}}
{{- $ := first . -}}
{{- if $.Values.authentication.existingSecret -}}
{name: {{ quote $.Values.authentication.existingSecret }}, key: {{ index . 1 }}.{{ last . }}}
{{- else -}}
{name: {{ include "synod.name" $ }}-user-{{ index . 1 }}, key: {{ last . }}}
{{- end -}}
{{- end }}

{{/*
The Secret and key of a TLS file. Takes (list $ FILE), with a key of tls.existingSecret as FILE, or login-ca.crt for the
CA of the users' certificates.
*/}}
{{- define "synod.tlsFile" -}}
{{- $ := first . -}}
{{- $file := last . -}}
{{- if $.Values.tls.existingSecret -}}
{name: {{ quote $.Values.tls.existingSecret }}, key: {{ replace "login-ca" "client-ca" $file }}}
{{- else -}}
{{- $owner := trimSuffix (ext $file) $file -}}
{{- $secrets := dict "client-ca" "client" "server" "client" "peer-ca" "peer" "peer" "peer" "login-ca" "login-root" -}}
{{- $key := ternary "ca.crt" (print "tls" (ext $file)) (hasSuffix "-ca" $owner) -}}
{name: {{ include "synod.name" $ }}-{{ get $secrets $owner | default (print "login-" $owner) }}-tls, key: {{ $key }}}
{{- end -}}
{{- end }}

{{/*
The field `immutable` of a generated object. Takes (list $ EXISTING_OBJECT). A render without access to the cluster
generates new secrets every time, so its second sync must fail instead of replacing them. Otherwise the field would
break a rollback.
*/}}
{{- define "synod.immutable" -}}
{{- if last . }}
{{- if (last .).immutable }}
immutable: true
{{- end }}
{{- else if not (lookup "v1" "Secret" (first .).Release.Namespace "") }}
immutable: true
{{- end }}
{{- end }}

{{/* The StatefulSet's volume claim template cannot change, so global.storageClass counts only if it is known to be new. */}}
{{- define "synod.storageClass" -}}
{{- $global := .Values.global | default dict -}}
{{- $class := $global.storageClass | default $global.defaultStorageClass -}}
{{- if .Values.storage.className -}}
  {{- .Values.storage.className -}}
{{- else -}}
  {{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "synod.name" .) -}}
    {{- (first .spec.volumeClaimTemplates).spec.storageClassName | default "" -}}
  {{- else -}}
    {{- if and $class (lookup "v1" "Secret" $.Release.Namespace "") }}{{ $class }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/* A Kubernetes quantity, or the value of a flag, in bytes. */}}
{{- define "synod.bytes" -}}
{{- $text := toString . | nospace | trimSuffix "B" -}}
{{- $unit := regexFind "[kKMGT]i?$" $text -}}
{{- $factors := dict "k" 1e3 "K" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- mulf (trimSuffix $unit $text | float64) (get $factors $unit | default 1) | int64 -}}
{{- end }}

{{/* Not empty if this revision may bootstrap a cluster. */}}
{{- define "synod.bootstraps" -}}
{{- $mode := toString .Values.bootstrap -}}
{{- if or (eq $mode "true") (and (eq $mode "auto") .Release.IsInstall) }}yes{{ end -}}
{{- end }}
