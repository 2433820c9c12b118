{{- /* The rules that values.schema.json cannot express. They run before any hook has changed the cluster. */ -}}
{{- $tls := .Values.tls -}}
{{- $external := .Values.listeners.external -}}
{{- $replicas := int .Values.replicas -}}

{{- if and $tls.enabled (eq (empty $tls.existingSecret) (empty $tls.certManager.issuerRef)) -}}
{{- fail "tls.enabled needs one certificate: set either tls.existingSecret or tls.certManager.issuerRef" -}}
{{- end -}}
{{- if and (not $tls.enabled) (or $tls.existingSecret $tls.certManager.issuerRef (ne $tls.clientAuth "none")) -}}
{{- fail "tls.existingSecret, tls.certManager and tls.clientAuth have no effect without TLS: set tls.enabled=true, or remove them" -}}
{{- end -}}

{{- if and (.Values.journalVolume).enabled (not .Values.persistence.enabled) -}}
{{- fail "journalVolume.enabled needs persistence.enabled, because a journal must not outlive its logs" -}}
{{- end -}}

{{- $ports := dict -}}
{{- range $name := include "chronik.listeners" . | splitList " " -}}
{{- $listener := get $.Values.listeners $name -}}
{{- $port := int $listener.port | toString -}}
{{- if hasKey $ports $port -}}
{{- fail (printf "listeners.%s.port and listeners.%s.port are both %s: change one" (get $ports $port) $name $port) -}}
{{- end -}}
{{- $_ := set $ports $port $name -}}
{{- if and (hasSuffix "SSL" ($listener.protocol | default "")) (not $tls.enabled) -}}
{{- fail (printf "listeners.%s.protocol=%s needs a certificate: set tls.enabled=true" $name $listener.protocol) -}}
{{- end -}}
{{- end -}}

{{- if and .Values.networkPolicy.from (not .Values.networkPolicy.enabled) -}}
{{- fail "networkPolicy.from would restrict nothing: set networkPolicy.enabled=true, or remove it" -}}
{{- end -}}

{{- range $key, $_ := .Values.commonLabels -}}
{{- if regexMatch `^(app\.kubernetes\.io/(name|instance|component|version|managed-by)|helm\.sh/chart)$` $key -}}
{{- fail (printf "commonLabels: the chart sets %s itself: remove it" $key) -}}
{{- end -}}
{{- end -}}

{{- /* REPOSITORY:TAG@DIGEST is a valid reference. */ -}}
{{- if and (regexMatch ":[^/]*$" .Values.image.repository) (not .Values.image.digest) -}}
{{- fail (printf "image.repository=%s includes a tag: move it to image.tag" .Values.image.repository) -}}
{{- end -}}

{{- $containers := list "chronik" "config" -}}
{{- range .Values.sidecars -}}
{{- if has .name $containers -}}
{{- fail (printf "sidecars: the pod already has a container named %s: choose another name" .name) -}}
{{- end -}}
{{- $containers = append $containers .name -}}
{{- end -}}

{{- range $index, $source := .Values.extraEnvFrom -}}
{{- $reference := $source.secretRef | default $source.configMapRef -}}
{{- if not (and (eq (len (omit $source "prefix")) 1) (kindIs "map" $reference) $reference.name) -}}
{{- fail (printf "extraEnvFrom[%d] is %s: set either secretRef.name or configMapRef.name, and optionally prefix" $index (toJson $source)) -}}
{{- end -}}
{{- end -}}

{{- if (.Values.ingress).enabled -}}
{{- if not .Values.ingress.hosts -}}
{{- fail "ingress.enabled needs a host name: set ingress.hosts, such as {chronik.example.com}" -}}
{{- end -}}
{{- if not (or (include "chronik.protocol" (list . "internal") | hasPrefix "SASL") .Values.ingress.allowAnonymous) -}}
{{- fail "the Ingress would serve clients without a password: set auth.enabled=true with a SASL protocol on the internal listener, or ingress.allowAnonymous=true if the Ingress authenticates them" -}}
{{- end -}}
{{- end -}}

{{- if $external.enabled -}}
{{- if and $external.loadBalancerClass (ne $external.type "LoadBalancer") -}}
{{- fail (printf "listeners.external.loadBalancerClass has no effect with type %s: use type LoadBalancer, or remove it" $external.type) -}}
{{- end -}}
{{- if and $external.loadBalancerSourceRanges (ne $external.type "LoadBalancer") -}}
{{- fail (printf "listeners.external.loadBalancerSourceRanges would restrict nothing with type %s: use type LoadBalancer, or remove it" $external.type) -}}
{{- end -}}
{{- if eq (empty $external.host) (empty $external.hosts) -}}
{{- fail "external clients need the address of each pod: set either listeners.external.host, such as kafka-{id}.example.com, or listeners.external.hosts" -}}
{{- end -}}
{{- if and $external.hosts (lt (len $external.hosts) $replicas) -}}
{{- fail (printf "listeners.external.hosts has %d entries, but replicas is %d: list one per pod" (len $external.hosts) $replicas) -}}
{{- end -}}
{{- if ne $external.type "NodePort" -}}
{{- $hosts := list -}}
{{- range $ordinal := until $replicas }}{{ $hosts = append $hosts (include "chronik.externalHost" (list $ $ordinal)) }}{{ end -}}
{{- if lt (len (uniq $hosts)) $replicas -}}
{{- fail (printf "several pods would advertise the same external address (%s): use {id} in listeners.external.host, or list different hosts" (join ", " $hosts)) -}}
{{- end -}}
{{- end -}}
{{- if not (or .Values.auth.enabled (eq $tls.clientAuth "required") $external.protocol) -}}
{{- fail "the external listener would give any client full access: set auth.enabled=true, or choose listeners.external.protocol explicitly" -}}
{{- end -}}
{{- end -}}

{{- if gt (int .Values.minInsyncReplicas) (int .Values.replicationFactor) -}}
{{- fail (printf "minInsyncReplicas=%d exceeds replicationFactor=%d: lower it" (int .Values.minInsyncReplicas) (int .Values.replicationFactor)) -}}
{{- end -}}
{{- if and .Values.rack.enabled (eq .Values.rack.source "pod") (ne .Values.rack.nodeLabel "topology.kubernetes.io/zone") -}}
{{- fail (printf "Kubernetes does not copy the label %s to pods: set rack.source=node" .Values.rack.nodeLabel) -}}
{{- end -}}
{{- if and .Values.metrics.prometheusRule.enabled (not .Values.metrics.serviceMonitor.enabled) -}}
{{- fail "the alerts select the metrics of the chart's ServiceMonitor: set metrics.serviceMonitor.enabled=true" -}}
{{- end -}}

{{- $name := include "chronik.fullname" . -}}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items -}}
{{- $installed := dig "metadata" "annotations" "chronik/fixed-values" "" . -}}
{{- if and $installed (eq (dig "metadata" "labels" "app.kubernetes.io/instance" "" .) $.Release.Name) (eq (dig "metadata" "labels" "app.kubernetes.io/name" "" .) "chronik") -}}
{{- if ne .metadata.name $name -}}
{{- fail (printf "renaming the StatefulSet from %s to %s would start a new cluster on empty volumes: set fullnameOverride=%s" .metadata.name $name .metadata.name) -}}
{{- end -}}
{{- range $key, $wanted := include "chronik.fixedValues" $ | fromJson -}}
{{- $current := get (fromJson $installed) $key | toJson -}}
{{- if ne $current (toJson $wanted) -}}
{{- $remedy := ternary ". To enlarge or annotate the volumes, see docs/guides/kubernetes.md#enlarge-the-volumes" "" (has $key (list "persistence" "journalVolume")) -}}
{{- fail (printf "%s cannot change from %s to %s after installation: restore it%s" $key $current (toJson $wanted) $remedy) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
