{{/*
`helm upgrade --reuse-values` ignores the defaults of a newer values.yaml. So the templates must work without gateways,
zones, ingress, setup, maintenance and service.console, and with any part of them.
*/}}

{{/* At most 52 characters: Kubernetes appends a hash for a label of 63. */}}
{{- define "undercroft.name" -}}
{{- $name := ternary .Release.Name (printf "%s-undercroft" .Release.Name) (contains "undercroft" .Release.Name) -}}
{{- $name | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{/* No version: selectors and claim templates are immutable. */}}
{{- define "undercroft.labels" -}}
app.kubernetes.io/name: undercroft
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* Another name: the StatefulSet's selector cannot change, and matches each pod that has the labels above. */}}
{{- define "undercroft.gatewayLabels" -}}
app.kubernetes.io/name: undercroft-gateway
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* Not empty while clients must stay out: the value is then `stopped` or `closed`. */}}
{{- define "undercroft.maintenance" -}}
{{- if ne (default "none" .Values.maintenance) "none" }}{{ .Values.maintenance }}{{ end -}}
{{- end -}}

{{/* The labels of the pods that get the requests of clients. No pod has those of a maintenance. */}}
{{- define "undercroft.servingLabels" -}}
{{- $gateways := default dict .Values.gateways -}}
{{- if include "undercroft.maintenance" . -}}
app.kubernetes.io/name: undercroft-closed
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- else if and $gateways.enabled (dig "takeTraffic" true $gateways) -}}
{{- include "undercroft.gatewayLabels" . -}}
{{- else -}}
{{- include "undercroft.labels" . -}}
{{- end -}}
{{- end -}}

{{- define "undercroft.consoleService" -}}
{{ include "undercroft.name" . }}{{ if not (dig "console" true .Values.service) }}-console{{ end }}
{{- end -}}

{{/* The rest of a node's URL after the pod's name. */}}
{{- define "undercroft.urlSuffix" -}}
.{{ include "undercroft.name" . }}-nodes.$(POD_NAMESPACE).svc.{{ .Values.clusterDomain }}:7400
{{- end -}}

{{- define "undercroft.nodeUrls" -}}
{{- range $pod := until (int .Values.replicas) -}}
{{- if $pod }},{{ end }}grpc://{{ include "undercroft.name" $ }}-{{ $pod }}{{ include "undercroft.urlSuffix" $ }}
{{- end -}}
{{- end -}}

{{/* The names of a pod's drives, with blanks between them: data data2 data3 … Each is mounted at /NAME. */}}
{{- define "undercroft.drives" -}}
data{{ range untilStep 2 (int (add1 .Values.drives.count)) 1 }} data{{ . }}{{ end }}
{{- end -}}

{{- define "undercroft.probe" -}}
httpGet:
  path: {{ .path }}
  port: admin
  scheme: {{ if .tls }}HTTPS{{ else }}HTTP{{ end }}
timeoutSeconds: 5
{{- end -}}
