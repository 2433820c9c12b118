{{/* Adds nested settings, as from `--set config.log.level=debug`, by their dotted names. Takes (list RESULT PREFIX MAP). */}}
{{- define "chronik.flatten" -}}
{{- range $key, $value := last . -}}
{{- $name := print (index $ 1) $key -}}
{{- if kindIs "map" $value -}}
{{- include "chronik.flatten" (list (first $) (print $name ".") $value) -}}
{{- else if hasKey (first $) $name -}}
{{- fail (printf "config: %s is set both by its dotted name and as nested keys: remove one" $name) -}}
{{- else if not (kindIs "invalid" $value) -}}
{{- $_ := set (first $) $name $value -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The settings that all nodes share, as TOML. */}}
{{- define "chronik.sharedConfig" -}}
{{- $values := .Values -}}
{{- $protocols := dict
  "internal" (include "chronik.protocol" (list . "internal"))
  "external" (include "chronik.protocol" (list . "external"))
  "peer" "SASL_PLAINTEXT"
  "metrics" (ternary "SASL_SSL" "SASL_PLAINTEXT" $values.tls.enabled) -}}
{{- $listeners := list -}}
{{- $map := list -}}
{{- range $name := include "chronik.listeners" . | splitList " " -}}
{{- $listeners = append $listeners (printf "%s://:%d" (upper $name) (int (get $values.listeners $name).port)) -}}
{{- $map = append $map (printf "%s:%s" (upper $name) (get $protocols $name)) -}}
{{- end -}}
{{- /* The data is in a subdirectory, because a volume's root may contain lost+found. */ -}}
{{- $settings := dict
  "data.dir" "/var/lib/chronik/data"
  "listeners" $listeners
  "listener.security.protocol.map" $map
  "inter.broker.listener.name" "PEER"
  "listener.name.peer.sasl.enabled.mechanisms" "SCRAM-SHA-512"
  "admin.password.file" "/etc/chronik/secrets/admin-password"
  "cluster.secret.file" "/etc/chronik/secrets/cluster-secret" -}}
{{- if ($values.journalVolume).enabled -}}
{{- $_ := set $settings "journal.dir" "/var/lib/chronik-journal/journal" -}}
{{- end -}}
{{- if $values.auth.enabled -}}
{{- $_ := set $settings "security" "required" -}}
{{- end -}}
{{- if ($values.apply).file -}}
{{- $_ := set $settings "apply.file" "/etc/chronik/apply/cluster.yaml" -}}
{{- /* A new cluster creates the declared topics before the Job sets the cluster-wide default. */ -}}
{{- $_ := set $settings "default.replication.factor" (min $values.replicas $values.replicationFactor) -}}
{{- end -}}
{{- if $values.tls.enabled -}}
{{- $_ := set $settings "tls.certificate" "/etc/chronik/tls/tls.crt" -}}
{{- $_ := set $settings "tls.key" "/etc/chronik/tls/tls.key" -}}
{{- if ne $values.tls.clientAuth "none" -}}
{{- $_ := set $settings "ssl.truststore.location" "/etc/chronik/tls/ca.crt" -}}
{{- $_ := set $settings "ssl.client.auth" $values.tls.clientAuth -}}
{{- if $values.metrics.serviceMonitor.enabled -}}
{{- $_ := set $settings "listener.name.metrics.ssl.client.auth" "none" -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $owners := dict
  "node.id" "the pod's name" "broker.id" "the pod's name" "peers" "replicas" "join" "replicas"
  "listen" "listeners" "advertise" "listeners" "advertised.listeners" "listeners" "broker.rack" "rack"
  "default.replication.factor" "replicationFactor" "min.insync.replicas" "minInsyncReplicas"
  "security" "auth.enabled" "tls.required" "tls.enabled" "log.dirs" "persistence" "journal.dir" "journalVolume" "ephemeral" "persistence" -}}
{{- $config := dict -}}
{{- include "chronik.flatten" (list $config "" ($values.config | default dict)) -}}
{{- range $name, $value := $config -}}
{{- if or (hasKey $settings $name) (hasKey $owners $name) -}}
{{- fail (printf "config: the chart derives %s from %s: remove it from config" $name (get $owners $name | default "its other values")) -}}
{{- end -}}
{{- if regexMatch `(^|\.)(password|keystore\.key|sasl\.users|jaas\.config|secret|secret\.key)$` $name -}}
{{- fail (printf "config: %s is secret, and config is stored in a ConfigMap: set it in extraEnv, from a Secret" $name) -}}
{{- end -}}
{{- if and (kindIs "float64" $value) (or (ge $value 9007199254740992.0) (le $value -9007199254740992.0)) -}}
{{- fail (printf "config: Helm rounds a number as large as that of %s: put it in quotes" $name) -}}
{{- end -}}
{{- $_ := set $settings $name $value -}}
{{- end -}}
{{- range $name, $value := omit $settings "http.hosts" }}
{{ quote $name }} = {{ toJson $value }}
{{- end -}}
{{- end -}}

{{/*
An empty variable for each way to override the chart's own settings. Kubernetes prefers `env` to `envFrom`, and the node
ignores empty variables, so its configuration file applies. extraEnv is explicit, and keeps its precedence.
*/}}
{{- define "chronik.maskedVariables" -}}
{{- $names := list "log.dir" "log.dirs" "ephemeral" "node.id" "broker.id" "peers" "join" "replication.followers"
  "listen" "advertise" "advertised.listeners" "security.inter.broker.protocol" "controller.only" "process.roles"
  "controller.listener.names" "controller.quorum.voters" "controller.quorum.bootstrap.servers" "initial.controllers"
  "zookeeper.connect" -}}
{{- if .Values.rack.enabled }}{{ $names = append $names "broker.rack" }}{{ end -}}
{{- range include "chronik.sharedConfig" (dict "Values" (omit .Values "config")) | trim | splitList "\n" -}}
{{- $names = append $names (regexFind "[a-z.]+" .) -}}
{{- end -}}
{{- $explicit := list -}}
{{- range .Values.extraEnv }}{{ $explicit = append $explicit .name }}{{ end -}}
{{- range $prefix := list "CHRONIK_" "KAFKA_" "KAFKA_CFG_" -}}
{{- range $names -}}
{{- $variable := print $prefix (upper . | replace "." "_") -}}
{{- if not (has $variable $explicit) }}
- {name: {{ $variable }}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The settings of one node, as TOML. Takes (list ROOT ORDINAL). */}}
{{- define "chronik.podConfig" -}}
{{- $root := first . -}}
{{- $ordinal := last . -}}
{{- $listeners := $root.Values.listeners -}}
{{- $voters := include "chronik.voterAddresses" $root | splitList "," -}}
node.id = {{ add1 $ordinal }}
{{- if lt $ordinal (len $voters) }}
peers = [{{ range $index, $address := $voters }}{{ if $index }}, {{ end }}"{{ add1 $index }}@{{ $address }}"{{ end }}]
{{- else }}
join = {{ toJson $voters }}
{{- end }}
{{- $service := include "chronik.fullname" $root }}
{{- $pod := printf "%s-%d" $service $ordinal }}
{{- $names := list $service (print $service "-http") (print $service "-headless") (print $pod "." $service "-headless") }}
{{- if $listeners.external.enabled }}{{ $names = append $names (print $pod "-external") }}{{ end }}
{{- $hosts := include "chronik.dnsNames" (prepend $names $root) | fromJsonArray }}
{{- if ($root.Values.ingress).enabled }}{{ $hosts = concat $hosts ($root.Values.ingress.hosts | default list) }}{{ end }}
{{- $advertised := list }}
{{- range $name := include "chronik.listeners" $root | splitList " " }}
{{- $host := include "chronik.podHost" $ }}
{{- $port := int (get $listeners $name).port }}
{{- if eq $name "external" }}
{{- $host = include "chronik.externalHost" $ }}
{{- if contains ":" $host }}{{ $host = printf "[%s]" $host }}{{ else }}{{ $hosts = append $hosts $host }}{{ end }}
{{- if eq $listeners.external.type "NodePort" }}{{ $port = add $listeners.external.firstNodePort $ordinal }}{{ end }}
{{- end }}
{{- $advertised = append $advertised (printf "%s://%s:%d" (upper $name) $host $port) }}
{{- end }}
advertised.listeners = {{ toJson $advertised }}
{{- $config := dict }}
{{- include "chronik.flatten" (list $config "" ($root.Values.config | default dict)) }}
{{- with get $config "http.hosts" }}
{{- $hosts = concat $hosts (ternary . (toString . | splitList ",") (kindIs "slice" .)) }}
{{- end }}
http.hosts = {{ toJson $hosts }}
{{- include "chronik.sharedConfig" $root }}
{{- end -}}
