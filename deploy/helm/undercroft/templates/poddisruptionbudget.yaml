{{- if gt (int .Values.replicas) 1 -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "undercroft.name" . }}
  labels:
    {{- include "undercroft.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "undercroft.labels" . | nindent 6 }}
{{- end }}
