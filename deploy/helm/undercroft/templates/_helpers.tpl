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

{{/* Refuses values that give no working cluster, or one that the loss of a pod stops. */}}
{{- define "undercroft.check" -}}
{{- $pods := int .Values.replicas -}}
{{- if not .Values.existingSecret -}}
{{- fail "set existingSecret to the name of a Secret with the keys access-key-id, secret-access-key and join-secret: there are no default secrets" -}}
{{- end -}}
{{- if eq $pods 2 -}}
{{- fail "two pods have no majority once one is lost: set replicas to 1, or to at least 3" -}}
{{- end -}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "undercroft.name" .) | dig "spec" "replicas" 0 | int -}}
{{- if and (lt $pods $running) (ne $pods (int .Values.drainedTo)) -}}
{{- fail (printf "this would lower replicas from %d to %d and take their data offline: set replicas=%d, or drain and remove those nodes first and set drainedTo=%d" $running $pods $running $pods) -}}
{{- end -}}
{{- if and .Values.serviceMonitor.enabled .Values.tls.existingSecret (not .Values.serviceMonitor.tlsConfig) -}}
{{- fail "Prometheus cannot verify the pods' certificate by their addresses: set serviceMonitor.tlsConfig.serverName" -}}
{{- end -}}
{{- if and .Values.service.externalTrafficPolicy (eq .Values.service.type "ClusterIP") -}}
{{- fail "service.externalTrafficPolicy needs service.type NodePort or LoadBalancer" -}}
{{- end -}}
{{- range $name, $_ := .Values.settings -}}
{{- if has $name (list "data" "join" "node-url" "node-listen" "s3-listen" "tables-listen" "admin-listen" "tls-cert" "tls-key") -}}
{{- fail (printf "remove settings.%s: the chart derives it from other values" $name) -}}
{{- end -}}
{{- if has $name (list "access-key-id" "secret-access-key" "join-secret" "join-token" "admin-token" "metadata") -}}
{{- fail (printf "remove settings.%s: a secret belongs in existingSecret, or in extraEnv with a secretKeyRef" $name) -}}
{{- end -}}
{{- if has $name (list "tls-self-signed" "acme-domain") -}}
{{- fail (printf "remove settings.%s: the probes would fail, because they use HTTPS only with tls.existingSecret" $name) -}}
{{- end -}}
{{- if eq $name "metadata-replicas" -}}
{{- fail "remove settings.metadata-replicas: the first pod founds the cluster alone, and the replicas then follow the number of drives" -}}
{{- end -}}
{{- end -}}
{{- end -}}
