{{/*
The checks that values.schema.json cannot express. Helm applies resources one by one, so a value that only the API server
refuses would leave a release half upgraded.
*/}}

{{/* Refuses values that give no working cluster, or one that the loss of a pod stops. */}}
{{- define "undercroft.check" -}}
{{- $pods := int .Values.replicas -}}
{{- if not .Values.existingSecret -}}
{{- fail "set existingSecret to the name of a Secret with the keys access-key-id, secret-access-key and join-secret: there are no default secrets" -}}
{{- end -}}
{{- if eq $pods 2 -}}
{{- fail "two pods have no majority once one is lost: set replicas to 1, or to at least 3" -}}
{{- end -}}
{{- if and (eq (include "undercroft.maintenance" .) "stopped") .Values.updatePartition -}}
{{- fail "maintenance=stopped needs updatePartition=0: the pods below the partition would start their servers again" -}}
{{- end -}}
{{- include "undercroft.checkNames" . -}}
{{- include "undercroft.checkInstalled" . -}}
{{- include "undercroft.checkPod" (dict "root" . "isGateway" false) -}}
{{- if (default dict .Values.gateways).enabled -}}
{{- include "undercroft.checkPod" (dict "root" . "isGateway" true) -}}
{{- end -}}
{{- if and .Values.service.loadBalancerSourceRanges (ne .Values.service.type "LoadBalancer") -}}
{{- fail "service.loadBalancerSourceRanges needs service.type LoadBalancer" -}}
{{- end -}}
{{- if and .Values.serviceMonitor.enabled .Values.tls.existingSecret (not .Values.serviceMonitor.tlsConfig) -}}
{{- fail "Prometheus cannot verify the pods' certificate by their addresses: set serviceMonitor.tlsConfig.serverName" -}}
{{- end -}}
{{- if and .Values.service.externalTrafficPolicy (eq .Values.service.type "ClusterIP") -}}
{{- fail "service.externalTrafficPolicy needs service.type NodePort or LoadBalancer" -}}
{{- end -}}
{{- $gateways := default dict .Values.gateways -}}
{{- $settings := concat (keys (default dict .Values.settings)) (keys (default dict $gateways.settings)) -}}
{{- if (default dict .Values.zones).enabled -}}
{{- if semverCompare "<1.35.0-0" .Capabilities.KubeVersion.Version -}}
{{- fail "zones.enabled needs Kubernetes 1.35, which labels each pod with the zone of its host" -}}
{{- end -}}
{{- if has "zone" $settings -}}
{{- fail "remove settings.zone: with zones.enabled each pod takes the zone of its host" -}}
{{- end -}}
{{- end -}}
{{- if and .Values.setup (has "setup" $settings) -}}
{{- fail "remove settings.setup: the chart makes that file from the value setup" -}}
{{- end -}}
{{- $ingress := default dict .Values.ingress -}}
{{- if $ingress.enabled -}}
{{- if not $ingress.host -}}
{{- fail "set ingress.host to the name at which clients reach the store, such as s3.example.com" -}}
{{- end -}}
{{- $hosts := compact (list $ingress.host $ingress.tablesHost $ingress.consoleHost) -}}
{{- range $hosts -}}
{{- if regexMatch "^[0-9]+(\\.[0-9]+){3}$" . -}}
{{- fail (printf "an Ingress needs a DNS name as its host, and %s is an IP address" .) -}}
{{- end -}}
{{- end -}}
{{- if ne (len $hosts) (len (uniq $hosts)) -}}
{{- fail "ingress.host, ingress.tablesHost and ingress.consoleHost must differ: at the console's address, a stored HTML file would run with the visitor's login" -}}
{{- end -}}
{{- if and $ingress.consoleHost (has (toString (get (default dict .Values.settings) "console-listen")) (list "off" "admin" "false")) -}}
{{- fail "ingress.consoleHost needs the console on its own port: remove settings.console-listen" -}}
{{- end -}}
{{- end -}}
{{- range $name := $settings -}}
{{- if has $name (list "data" "ephemeral" "join" "join-only" "node-url" "node-listen" "s3-listen" "tables-listen" "admin-listen" "tls-cert" "tls-key") -}}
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

{{/* Refuses a release name that no Service can have, and labels that the selectors depend on. */}}
{{- define "undercroft.checkNames" -}}
{{- $name := include "undercroft.name" . -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]*$" $name) -}}
{{- fail (printf "the release name gives the Service the name %s: choose one that begins with a letter and has no dot" $name) -}}
{{- end -}}
{{- range $label, $_ := include "undercroft.labels" . | fromYaml -}}
{{- if hasKey (default dict $.Values.podLabels) $label -}}
{{- fail (printf "remove %s from podLabels: the chart selects its pods by that label" $label) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Compares the values with what Kubernetes has. `helm template` finds nothing there. */}}
{{- define "undercroft.checkInstalled" -}}
{{- $name := include "undercroft.name" . -}}
{{- $pods := int .Values.replicas -}}
{{- $isDrained := eq $pods (int .Values.drainedTo) -}}
{{- $installed := (lookup "apps/v1" "StatefulSet" .Release.Namespace $name).spec -}}
{{- if $installed -}}
{{- $running := int $installed.replicas -}}
{{- if and (lt $pods $running) (not $isDrained) -}}
{{- fail (printf "this would lower replicas from %d to %d and take their data offline: set replicas=%d, or drain and remove those nodes first and set drainedTo=%d" $running $pods $running $pods) -}}
{{- end -}}
{{- with $claims := $installed.volumeClaimTemplates -}}
{{- $size := (first $claims).spec.resources.requests.storage -}}
{{- $class := default "" (first $claims).spec.storageClassName -}}
{{- $hasSize := eq (include "undercroft.quantity" $size) (include "undercroft.quantity" $.Values.drives.size) -}}
{{- if not (and $hasSize (eq (len $claims) (int $.Values.drives.count)) (eq $class $.Values.drives.storageClass)) -}}
{{- fail (printf "Kubernetes cannot change the volumes of a StatefulSet: keep drives.count=%d, drives.size=%s and drives.storageClass=%q, or follow \"Add drives\" in docs/start/kubernetes.md" (len $claims) $size $class) -}}
{{- end -}}
{{- end -}}
{{- else if not $isDrained -}}
{{- /* The claims outlive an uninstall, and a StatefulSet that was deleted to add drives. */ -}}
{{- $claim := printf "data-%s-%d" $name $pods -}}
{{- if lookup "v1" "PersistentVolumeClaim" .Release.Namespace $claim -}}
{{- fail (printf "the claim %s belongs to a pod beyond replicas=%d, whose data would be offline: raise replicas, or set drainedTo=%d if that node was removed" $claim $pods $pods) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Refuses a pod in which the extra volumes, containers or resources conflict. Takes `root` and `isGateway`. */}}
{{- define "undercroft.checkPod" -}}
{{- $pod := (include "undercroft.pod" . | fromYaml).spec -}}
{{- $containers := concat $pod.containers (default list $pod.initContainers) -}}
{{- $volumes := $pod.volumes | default list -}}
{{- if not .isGateway -}}
{{- range include "undercroft.drives" .root | splitList " " }}{{ $volumes = append $volumes (dict "name" .) }}{{ end -}}
{{- end -}}
{{- include "undercroft.checkUnique" (dict "items" $volumes "field" "name" "value" "extraVolumes") -}}
{{- include "undercroft.checkUnique" (dict "items" $containers "field" "name" "value" "initContainers") -}}
{{- include "undercroft.checkUnique" (dict "items" (first $containers).volumeMounts "field" "mountPath" "value" "extraVolumeMounts") -}}
{{- $names := list -}}
{{- range $volumes }}{{ $names = append $names .name }}{{ end -}}
{{- range $container := $containers -}}
{{- range $container.volumeMounts -}}
{{- if not (has .name $names) -}}
{{- fail (printf "the container %s mounts the volume %s: add it to extraVolumes" $container.name .name) -}}
{{- end -}}
{{- end -}}
{{- $resources := default dict $container.resources -}}
{{- range $resource, $limit := $resources.limits -}}
{{- $request := get (default dict $resources.requests) $resource | default 0 -}}
{{- if gt (include "undercroft.quantity" $request | float64) (include "undercroft.quantity" $limit | float64) -}}
{{- fail (printf "the container %s requests %v of %s, which is above its limit of %v: set both in resources" $container.name $request $resource $limit) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Refuses `items` that share a `field`. `value` names the chart's value for the error. */}}
{{- define "undercroft.checkUnique" -}}
{{- $seen := list -}}
{{- range $item := .items -}}
{{- $text := get $item $.field -}}
{{- if has $text $seen -}}
{{- fail (printf "the pod already has the %s %s: choose another in %s" $.field $text $.value) -}}
{{- end -}}
{{- $seen = append $seen $text -}}
{{- end -}}
{{- end -}}

{{/* A quantity of Kubernetes, such as 500m or 1Gi, as a plain number. */}}
{{- define "undercroft.quantity" -}}
{{- $units := dict "" 1 "n" 1e-9 "u" 1e-6 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "E" 1e18 -}}
{{- $power := 1 -}}
{{- range list "Ki" "Mi" "Gi" "Ti" "Pi" "Ei" }}{{ $power = mul $power 1024 }}{{ $_ := set $units . $power }}{{ end -}}
{{- $text := toString . -}}
{{- $unit := regexFind "[a-zA-Z]*$" $text -}}
{{- if not (hasKey $units $unit) -}}
{{- fail (printf "%s is no quantity of Kubernetes: write it like 500m, 512Mi or 4Gi" $text) -}}
{{- end -}}
{{- mulf (trimSuffix $unit $text) (get $units $unit) | printf "%.9f" -}}
{{- end -}}
