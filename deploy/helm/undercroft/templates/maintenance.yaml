{{- if include "undercroft.maintenance" . -}}
# Storage pods that start during a maintenance create no cluster, so a failed recovery does not end in an empty one.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "undercroft.name" . }}-maintenance
  labels:
    {{- include "undercroft.labels" . | nindent 4 }}
data:
  join-only: "true"
{{- end }}
