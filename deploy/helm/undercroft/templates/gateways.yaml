{{- $gateways := default dict .Values.gateways -}}
{{- if $gateways.enabled -}}
{{- $replicas := dig "replicas" 2 $gateways | int -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "undercroft.name" . }}-gateway
  labels:
    {{- include "undercroft.gatewayLabels" . | nindent 4 }}
spec:
  replicas: {{ if include "undercroft.maintenance" . }}0{{ else }}{{ $replicas }}{{ end }}
  # A gateway stops only after its successor has been ready for a while.
  minReadySeconds: 10
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxUnavailable: 0, maxSurge: 25%}
  selector:
    matchLabels:
      {{- include "undercroft.gatewayLabels" . | nindent 6 }}
  template:
    {{- include "undercroft.pod" (dict "root" . "isGateway" true) | nindent 4 }}
---
# Lists the gateways for Prometheus. Its labels are those that the ServiceMonitor selects.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "undercroft.name" . }}-gateways
  labels:
    {{- include "undercroft.labels" . | nindent 4 }}
    app.kubernetes.io/component: nodes
spec:
  clusterIP: None
  selector:
    {{- include "undercroft.gatewayLabels" . | nindent 4 }}
  ports:
    - {name: admin, port: 9001, targetPort: admin}
{{- if gt $replicas 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "undercroft.name" . }}-gateway
  labels:
    {{- include "undercroft.gatewayLabels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  # A gateway that does not serve must not block the drain of its host.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "undercroft.gatewayLabels" . | nindent 6 }}
{{- end }}
{{- end }}
