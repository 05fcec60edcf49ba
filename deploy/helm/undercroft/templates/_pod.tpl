{{/*
The settings of a pod by name, as JSON. Takes `root` and `isGateway`.
The order of precedence is gateways.settings, settings, and what follows from the Ingress.
*/}}
{{- define "undercroft.settings" -}}
{{- $values := .root.Values -}}
{{- $all := dict -}}
{{- $ingress := default dict $values.ingress -}}
{{- if $ingress.enabled -}}
{{- $scheme := ternary "http" "https" (empty $ingress.tlsSecret) -}}
{{- range $name, $host := dict "s3-url" $ingress.host "tables-url" $ingress.tablesHost "console-url" $ingress.consoleHost -}}
{{- if $host }}{{ $_ := set $all $name (printf "%s://%s" $scheme $host) }}{{ end -}}
{{- end -}}
{{- $_ := set $all "domain" (list $ingress.host "localhost") -}}
{{- end -}}
{{- range $name, $value := $values.settings }}{{ $_ := set $all $name $value }}{{ end -}}
{{- if .isGateway -}}
{{- /* These describe the machines with drives. */ -}}
{{- $all = omit $all "role" "meta" "backup-dir" "backup-on-drives" -}}
{{- range $name, $value := $values.gateways.settings }}{{ $_ := set $all $name $value }}{{ end -}}
{{- end -}}
{{- toJson $all -}}
{{- end -}}

{{/* The chart's own variables of a pod. Takes `root`, `isGateway` and `hasSetup`. */}}
{{- define "undercroft.variables" -}}
{{- $root := .root -}}
{{- $values := $root.Values -}}
{{- $isGateway := .isGateway -}}
{{- $settings := include "undercroft.settings" . | fromJson -}}
- name: POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: POD_NAMESPACE
  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
{{- if $isGateway }}
- name: UNDERCROFT_EPHEMERAL
  value: "true"
- name: UNDERCROFT_META
  value: /data/meta
# The server puts the pod's address in place of this host.
- name: UNDERCROFT_NODE_URL
  value: "grpc://{{ $values.listenAddress }}:7400"
{{- else }}
- name: UNDERCROFT_DATA
  value: /{{ include "undercroft.drives" $root | replace " " ",/" }}
- name: UNDERCROFT_NODE_URL
  value: grpc://$(POD_NAME){{ include "undercroft.urlSuffix" $root }}
{{- end }}
- name: UNDERCROFT_JOIN
  value: {{ include "undercroft.nodeUrls" $root }}
{{- if not $isGateway }}
# The ConfigMap exists only during a maintenance. A variable in the template would restart all pods at its end.
- name: UNDERCROFT_JOIN_ONLY
  valueFrom: {configMapKeyRef: {name: {{ include "undercroft.name" $root }}-maintenance, key: join-only, optional: true}}
{{- end }}
{{- if (default dict $values.zones).enabled }}
- name: UNDERCROFT_ZONE
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
{{- end }}
{{- range $name, $port := dict "S3" 9000 "TABLES" 8000 "ADMIN" 9001 "NODE" 7400 }}
- name: UNDERCROFT_{{ $name }}_LISTEN
  value: "{{ $values.listenAddress }}:{{ $port }}"
{{- end }}
{{- if not (hasKey $settings "console-listen") }}
- name: UNDERCROFT_CONSOLE_LISTEN
  value: "{{ $values.listenAddress }}:9002"
{{- end }}
{{- range $key, $optional := dict "access-key-id" false "secret-access-key" false "join-secret" (not $isGateway) "admin-token" true }}
- name: UNDERCROFT_{{ $key | upper | replace "-" "_" }}
  valueFrom: {secretKeyRef: {name: {{ quote $values.existingSecret }}, key: {{ $key }}, optional: {{ $optional }}}}
{{- end }}
{{- if $values.tls.existingSecret }}
- name: UNDERCROFT_TLS_CERT
  value: /tls/tls.crt
- name: UNDERCROFT_TLS_KEY
  value: /tls/tls.key
{{- end }}
{{- if .hasSetup }}
- name: UNDERCROFT_SETUP
  value: /setup/setup.json
{{- end }}
{{- range $name, $value := $settings }}
- name: UNDERCROFT_{{ $name | upper | replace "-" "_" }}
  {{- if kindIs "slice" $value }}
  value: {{ join "," $value | quote }}
  {{- else if kindIs "string" $value }}
  value: {{ quote $value }}
  {{- else }}
  value: {{ toJson $value | quote }}
  {{- end }}
{{- end }}
{{- end -}}

{{/* The template of a storage pod or of a gateway. Takes `root` and `isGateway`. */}}
{{- define "undercroft.pod" -}}
{{- $root := .root -}}
{{- $values := $root.Values -}}
{{- $isGateway := .isGateway -}}
{{- $gateways := default dict $values.gateways -}}
{{- $zones := default dict $values.zones -}}
{{- $labels := include (ternary "undercroft.gatewayLabels" "undercroft.labels" $isGateway) $root | fromYaml -}}
{{- $drives := ternary (list "data") (include "undercroft.drives" $root | splitList " ") $isGateway -}}
{{- $tls := $values.tls.existingSecret -}}
{{- $isStopped := and (eq (include "undercroft.maintenance" $root) "stopped") (not $isGateway) -}}
{{- $hasOwnTmp := not $isGateway -}}
{{- range $values.extraVolumeMounts }}{{ if eq (clean .mountPath) "/tmp" }}{{ $hasOwnTmp = false }}{{ end }}{{ end -}}
{{- /* Where there are gateways, they apply the set-up, so that a change of it restarts no storage pod. */ -}}
{{- $setup := dict -}}
{{- if and $values.setup (eq $isGateway (not (empty $gateways.enabled))) -}}
{{- $setup = include "undercroft.setup" $root | fromJson -}}
{{- end -}}
metadata:
  labels:
    {{- toYaml $labels | nindent 4 }}
    {{- with $values.podLabels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- if or $values.podAnnotations $setup }}
  annotations:
    {{- if $setup }}
    # The server reads the file at its start.
    checksum/setup: {{ toJson $setup.file | sha256sum | quote }}
    {{- end }}
    {{- with $values.podAnnotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- end }}
spec:
  # The variables of a Service named undercroft would look like settings.
  enableServiceLinks: false
  automountServiceAccountToken: {{ default false $values.automountServiceAccountToken }}
  terminationGracePeriodSeconds: 45
  securityContext:
    {{- toYaml $values.podSecurityContext | nindent 4 }}
  {{- range $field := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" "serviceAccountName" "initContainers" }}
  {{- $isOwn := and $isGateway (has $field (list "nodeSelector" "tolerations")) }}
  {{- with get (ternary $gateways $values $isOwn) $field }}
  {{- dict $field . | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
  affinity:
    podAntiAffinity:
      {{- $term := dict "topologyKey" $values.topologyKey "labelSelector" (dict "matchLabels" $labels) }}
      {{- if and (eq $values.antiAffinity "required") (not $isGateway) }}
      requiredDuringSchedulingIgnoredDuringExecution:
        {{- list $term | toYaml | nindent 8 }}
      {{- else }}
      preferredDuringSchedulingIgnoredDuringExecution:
        {{- list (dict "weight" 100 "podAffinityTerm" $term) | toYaml | nindent 8 }}
      {{- end }}
  {{- if $zones.enabled }}
  topologySpreadConstraints:
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      # A gateway must be able to start while a zone is down.
      whenUnsatisfiable: {{ if or $isGateway (eq (default "" $zones.spread) "preferred") }}ScheduleAnyway{{ else }}DoNotSchedule{{ end }}
      labelSelector:
        matchLabels:
          {{- toYaml $labels | nindent 10 }}
  {{- end }}
  containers:
    - name: undercroft
      image: {{ printf "%s:%s" $values.image.repository (default $root.Chart.AppVersion $values.image.tag) | quote }}
      imagePullPolicy: {{ $values.image.pullPolicy }}
      args: [{{ ternary "idle" "serve" $isStopped }}]
      env:
        {{- /* An extra variable takes the place of the chart's, because a server-side apply refuses a repeated name. */}}
        {{- $names := list }}
        {{- $variables := dict }}
        {{- $own := include "undercroft.variables" (dict "root" $root "isGateway" $isGateway "hasSetup" $setup) | fromYamlArray }}
        {{- range concat $own (default list $values.extraEnv) }}
        {{- $names = append $names .name }}
        {{- $_ := set $variables .name . }}
        {{- end }}
        {{- range uniq $names }}
        {{- list (get $variables .) | toYaml | nindent 8 }}
        {{- end }}
      ports:
        - {name: s3, containerPort: 9000}
        - {name: tables, containerPort: 8000}
        - {name: admin, containerPort: 9001}
        - {name: console, containerPort: 9002}
        - {name: nodes, containerPort: 7400}
      {{- if not $isStopped }}
      # /livez answers while the pod waits for the others, so the wait causes no restart.
      startupProbe:
        {{- include "undercroft.probe" (dict "path" "/livez" "tls" $tls) | nindent 8 }}
        periodSeconds: 2
        failureThreshold: 60
      livenessProbe:
        {{- include "undercroft.probe" (dict "path" "/livez" "tls" $tls) | nindent 8 }}
        periodSeconds: 10
        failureThreshold: 6
      readinessProbe:
        {{- include "undercroft.probe" (dict "path" "/readyz" "tls" $tls) | nindent 8 }}
        {{- if and (gt (int $values.replicas) 1) (not $isGateway) }}
        # Time for repair before the next pod stops. Evictions ignore minReadySeconds, and so do parallel updates in older Kubernetes.
        initialDelaySeconds: 30
        {{- end }}
        periodSeconds: 5
        failureThreshold: 3
      # The Service stops routing to the pod before the server stops accepting.
      lifecycle:
        preStop:
          sleep: {seconds: 5}
      {{- end }}
      resources:
        {{- toYaml (or (and $isGateway $gateways.resources) $values.resources) | nindent 8 }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        {{- range $drives }}
        - {name: {{ . }}, mountPath: /{{ . }}}
        {{- end }}
        {{- if $hasOwnTmp }}
        - {name: tmp, mountPath: /tmp}
        {{- end }}
        {{- if $isStopped }}
        - {name: recovery, mountPath: /recovery, readOnly: true}
        {{- end }}
        {{- if $tls }}
        - {name: tls, mountPath: /tls, readOnly: true}
        {{- end }}
        {{- if $setup }}
        - {name: setup, mountPath: /setup, readOnly: true}
        {{- end }}
        {{- with $values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    {{- if $isGateway }}
    # In memory, so that the gateway's copy of the keyring is not stored on the host.
    - name: data
      emptyDir: {medium: Memory, sizeLimit: 64Mi}
    {{- end }}
    {{- if $hasOwnTmp }}
    # On disk, because a restore decrypts its backup there.
    - name: tmp
      emptyDir: {}
    {{- end }}
    {{- if $isStopped }}
    # The files that a restore or a recovery needs besides the backup, such as the saved keyring.
    - name: recovery
      secret: {secretName: {{ include "undercroft.name" $root }}-recovery, optional: true, defaultMode: 288}
    {{- end }}
    {{- if $tls }}
    - name: tls
      secret:
        secretName: {{ quote $tls }}
        # 0440: the server reads the key through fsGroup.
        defaultMode: 288
    {{- end }}
    {{- if $setup }}
    # The sources are optional: a missing Secret fails the set-up, and must not keep the pod from starting.
    - name: setup
      projected:
        defaultMode: 288
        sources:
          - configMap: {name: {{ include "undercroft.name" $root }}-setup, optional: true}
          {{- range $path, $reference := $setup.secrets }}
          - secret:
              name: {{ quote $reference.name }}
              optional: true
              items: [{key: {{ quote $reference.key }}, path: {{ quote $path }}}]
          {{- end }}
    {{- end }}
    {{- with $values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end -}}
