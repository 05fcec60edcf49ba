# For clients. It leaves out the admin port, which serves health and metrics without credentials.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "undercroft.name" . }}
  labels:
    {{- include "undercroft.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- range $field := list "externalTrafficPolicy" "loadBalancerSourceRanges" }}
  {{- with get $.Values.service $field }}
  {{- dict $field . | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
  selector:
    {{- include "undercroft.labels" . | nindent 4 }}
  ports:
    - {name: s3, port: 9000, targetPort: s3}
    - {name: tables, port: 8000, targetPort: tables}
    - {name: console, port: 9002, targetPort: console}
---
# Gives each pod its name.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "undercroft.name" . }}-nodes
  labels:
    {{- include "undercroft.labels" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  # Pods must find each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "undercroft.labels" . | nindent 4 }}
  ports:
    - {name: nodes, port: 7400, targetPort: nodes}
    - {name: admin, port: 9001, targetPort: admin}
