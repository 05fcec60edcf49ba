{{- include "undercroft.check" . -}}
{{- $drives := include "undercroft.drives" . | splitList " " -}}
{{- $tls := .Values.tls.existingSecret -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "undercroft.name" . }}
  labels:
    {{- include "undercroft.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "undercroft.name" . }}-nodes
  # A pod is ready only with a majority of the metadata, so no pod may wait for the readiness of another.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      partition: {{ int .Values.updatePartition }}
  selector:
    matchLabels:
      {{- include "undercroft.labels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "undercroft.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      # The variables of a Service named undercroft would look like settings.
      enableServiceLinks: false
      automountServiceAccountToken: {{ default false .Values.automountServiceAccountToken }}
      terminationGracePeriodSeconds: 45
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- range $field := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" "serviceAccountName" "initContainers" }}
      {{- with get $.Values $field }}
      {{- dict $field . | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      affinity:
        podAntiAffinity:
          {{- $term := dict "topologyKey" .Values.topologyKey "labelSelector" (dict "matchLabels" (include "undercroft.labels" . | fromYaml)) }}
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            {{- list $term | toYaml | nindent 12 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- list (dict "weight" 100 "podAffinityTerm" $term) | toYaml | nindent 12 }}
          {{- end }}
      containers:
        - name: undercroft
          image: {{ printf "%s:%s" .Values.image.repository (default .Chart.AppVersion .Values.image.tag) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [serve]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: UNDERCROFT_DATA
              value: /{{ join ",/" $drives }}
            - name: UNDERCROFT_NODE_URL
              value: grpc://$(POD_NAME){{ include "undercroft.urlSuffix" . }}
            - name: UNDERCROFT_JOIN
              value: {{ include "undercroft.nodeUrls" . }}
            {{- range $name, $port := dict "S3" 9000 "TABLES" 8000 "ADMIN" 9001 "NODE" 7400 }}
            - name: UNDERCROFT_{{ $name }}_LISTEN
              value: "{{ $.Values.listenAddress }}:{{ $port }}"
            {{- end }}
            {{- if not (hasKey .Values.settings "console-listen") }}
            - name: UNDERCROFT_CONSOLE_LISTEN
              value: "{{ .Values.listenAddress }}:9002"
            {{- end }}
            {{- range $key, $optional := dict "access-key-id" false "secret-access-key" false "join-secret" true "admin-token" true }}
            - name: UNDERCROFT_{{ $key | upper | replace "-" "_" }}
              valueFrom: {secretKeyRef: {name: {{ quote $.Values.existingSecret }}, key: {{ $key }}, optional: {{ $optional }}}}
            {{- end }}
            {{- if $tls }}
            - name: UNDERCROFT_TLS_CERT
              value: /tls/tls.crt
            - name: UNDERCROFT_TLS_KEY
              value: /tls/tls.key
            {{- end }}
            {{- range $name, $value := .Values.settings }}
            - name: UNDERCROFT_{{ $name | upper | replace "-" "_" }}
              {{- if kindIs "slice" $value }}
              value: {{ join "," $value | quote }}
              {{- else if kindIs "string" $value }}
              value: {{ quote $value }}
              {{- else }}
              value: {{ toJson $value | quote }}
              {{- end }}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: s3, containerPort: 9000}
            - {name: tables, containerPort: 8000}
            - {name: admin, containerPort: 9001}
            - {name: console, containerPort: 9002}
            - {name: nodes, containerPort: 7400}
          # /livez answers while the pod waits for the others, so the wait causes no restart.
          startupProbe:
            {{- include "undercroft.probe" (dict "path" "/livez" "tls" $tls) | nindent 12 }}
            periodSeconds: 2
            failureThreshold: 60
          livenessProbe:
            {{- include "undercroft.probe" (dict "path" "/livez" "tls" $tls) | nindent 12 }}
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            {{- include "undercroft.probe" (dict "path" "/readyz" "tls" $tls) | nindent 12 }}
            {{- if gt (int .Values.replicas) 1 }}
            # Time for repair before the next pod stops. Evictions ignore minReadySeconds, and so do parallel updates in older Kubernetes.
            initialDelaySeconds: 30
            {{- end }}
            periodSeconds: 5
            failureThreshold: 3
          # The Service stops routing to the pod before the server stops accepting.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            {{- range $drives }}
            - {name: {{ . }}, mountPath: /{{ . }}}
            {{- end }}
            {{- if $tls }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      {{- if or $tls .Values.extraVolumes }}
      volumes:
        {{- if $tls }}
        - name: tls
          secret:
            secretName: {{ quote $tls }}
            # 0440: the server reads the key through fsGroup.
            defaultMode: 288
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
  volumeClaimTemplates:
    {{- range $drives }}
    - metadata:
        name: {{ . }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.drives.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $.Values.drives.size }}
    {{- end }}
