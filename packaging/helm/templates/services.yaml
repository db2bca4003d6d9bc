{{- $member := include "synod.component" (list . "member") -}}
{{- $service := .Values.service | default dict -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "synod.metadata" (list . "") | nindent 2 }}
  {{- with $service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- range $field, $value := omit $service "annotations" }}
  {{- with $value }}
  {{ $field }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  selector: {{- $member | nindent 4 }}
  ports:
    {{- range $port, $number := include "synod.clientPorts" . | fromYaml }}
    - {name: {{ $port }}, port: {{ $number }}, targetPort: {{ $port }}}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata: {{- include "synod.metadata" (list . "-members") | nindent 2 }}
spec:
  clusterIP: None
  # No member is ready before it has found the others.
  publishNotReadyAddresses: true
  selector: {{- $member | nindent 4 }}
  ports:
    - {name: client, port: 2379, targetPort: client}
    - {name: peer, port: 2380, targetPort: peer}
    - {name: metrics, port: 2381, targetPort: metrics}
