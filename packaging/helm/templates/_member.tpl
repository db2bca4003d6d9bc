{{/* Identifies the members' pod template. The hook compares it with the stamps that the members report. */}}
{{- define "synod.stamp" -}}
helm-{{ include "synod.memberPod" (list . "") | fromYaml | toJson | sha256sum | trunc 16 }}
{{- end }}

{{/* The members' pod template. Takes (list $ STAMP). */}}
{{- define "synod.memberPod" -}}
{{- $stamp := last . -}}
{{- with first . -}}
{{- $name := include "synod.name" . -}}
{{- $scheme := include "synod.scheme" . -}}
{{- $selector := dict "matchLabels" (include "synod.component" (list . "member") | fromYaml) -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector -}}
{{- $apart := dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term) -}}
{{- if eq .Values.antiAffinity "preferred" -}}
  {{- $apart = dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term)) -}}
{{- end -}}
{{- $affinity := dict "podAntiAffinity" $apart -}}
{{- range $kind, $rules := .Values.affinity }}{{ $_ := set $affinity $kind $rules }}{{ end -}}
{{- $zones := dict "topologyKey" "topology.kubernetes.io/zone" "maxSkew" 1 "whenUnsatisfiable" "ScheduleAnyway" -}}
metadata: {{- include "synod.podMetadata" (list . "member") | nindent 2 }}
spec:
  {{- include "synod.pod" (list . "member") | trim | nindent 2 }}
  terminationGracePeriodSeconds: {{ add .Values.preStopSeconds 30 }}
  affinity: {{ toJson $affinity }}
  topologySpreadConstraints:
    {{- range .Values.topologySpreadConstraints | default (list $zones) }}
    - {{ ternary . (merge (dict "labelSelector" $selector) .) (hasKey . "labelSelector") | toJson }}
    {{- end }}
  {{- with .Values.sidecars }}
  initContainers: {{- include "synod.sidecars" . | trim | nindent 4 }}
  {{- end }}
  containers:
    - name: synod
      {{- include "synod.container" . | nindent 6 }}
      envFrom:
        - configMapRef: {name: {{ $name }}-members}
      env:
        - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: ETCD_SETTINGS_STAMP, value: {{ quote $stamp }}}
        # For commands in `kubectl exec`.
        - {name: SYNOD_ENDPOINTS, value: "{{ $scheme }}://localhost:2379"}
        {{- include "synod.clientTls" (list . "root") | trim | nindent 8 }}
        {{- include "synod.items" .Values.extraEnvVars | trim | nindent 8 }}
      args:
        - serve
        - --name=$(POD)
        - --data-dir=/var/lib/synod/data
        - --initial-cluster-state=join
        - --initial-cluster-token={{ include "synod.token" . }}
        - --listen-client-urls={{ $scheme }}://0.0.0.0:2379
        - --listen-peer-urls={{ $scheme }}://0.0.0.0:2380
        - --listen-metrics-urls=http://0.0.0.0:2381
        - --advertise-client-urls={{ $scheme }}://$(POD).{{ include "synod.domain" . }}:2379
        - --initial-advertise-peer-urls={{ $scheme }}://$(POD).{{ include "synod.domain" . }}:2380
        {{- if .Values.tls.enabled }}
        - --cert-file=/etc/synod/server.crt
        - --key-file=/etc/synod/server.key
        - --peer-cert-file=/etc/synod/peer.crt
        - --peer-key-file=/etc/synod/peer.key
        - --peer-trusted-ca-file=/etc/synod/peer-ca.crt
        - --peer-client-cert-auth
        {{- end }}
        {{- if .Values.tls.clientCertAuth }}
        - --trusted-ca-file=/etc/synod/login-ca.crt
        - --client-cert-auth
        {{- end }}
        {{- if .Values.authentication.enabled }}
        - --root-password-hash-file=/etc/synod/root.hash
        {{- end }}
        {{- if .Values.zookeeper.enabled }}
        - --listen-zookeeper-urls={{ ternary "zks" "zk" .Values.tls.enabled }}://0.0.0.0:2181
        {{- end }}
        {{- if .Values.consul.enabled }}
        - --listen-consul-urls={{ $scheme }}://0.0.0.0:8500
        {{- end }}
        {{- include "synod.flags" .Values.settings | trim | nindent 8 }}
      ports:
        {{- range $port, $number := include "synod.clientPorts" . | fromYaml }}
        - {name: {{ $port }}, containerPort: {{ $number }}}
        {{- end }}
        - {name: peer, containerPort: 2380}
        - {name: metrics, containerPort: 2381}
      # A member without a quorum or with a hung disk stays live, because a restart would not help.
      startupProbe:
        httpGet: {path: /livez, port: metrics}
        periodSeconds: 2
        failureThreshold: 300
      livenessProbe:
        httpGet: {path: /livez, port: metrics}
        timeoutSeconds: 5
        failureThreshold: 6
      # The excluded check fails on all members when one has diverged. That member fails the other checks too.
      readinessProbe:
        httpGet: {path: "/readyz?exclude=data_corruption", port: metrics}
        periodSeconds: 2
        timeoutSeconds: 2
      lifecycle:
        preStop: {sleep: {seconds: {{ .Values.preStopSeconds }}}}
      resources: {{ toJson .Values.resources }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/synod}
        - {name: secrets, mountPath: /etc/synod, readOnly: true}
        {{- include "synod.items" .Values.extraVolumeMounts | trim | nindent 8 }}
  volumes:
    {{- $tls := list "client-ca.crt" "server.crt" "server.key" "peer-ca.crt" "peer.crt" "peer.key" }}
    {{- if .Values.tls.clientCertAuth }}{{ $tls = concat $tls (list "login-ca.crt" "root.crt" "root.key") }}{{ end }}
    {{- include "synod.secrets" (dict "top" . "tls" $tls "credentials" (list "root.hash")) | nindent 4 }}
    {{- include "synod.items" .Values.extraVolumes | trim | nindent 4 }}
{{- end }}
{{- end }}
