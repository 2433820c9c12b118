{{/* `helm upgrade --reuse-values` omits the values that the installed chart lacks, so templates must not require new ones. */}}

{{/* The name of the StatefulSet, short enough for every suffix. */}}
{{- define "chronik.fullname" -}}
{{- $name := ternary .Release.Name (printf "%s-chronik" .Release.Name) (contains "chronik" .Release.Name) -}}
{{- .Values.fullnameOverride | default $name | replace "." "-" | trunc 50 | trimAll "-" -}}
{{- end -}}

{{/* The name of cluster-scoped objects. No namespace contains a dot. */}}
{{- define "chronik.globalName" -}}
{{ include "chronik.fullname" . }}.{{ .Release.Namespace }}
{{- end -}}

{{- define "chronik.releaseLabels" -}}
app.kubernetes.io/name: chronik
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "chronik.selector" -}}
{{ include "chronik.releaseLabels" . }}
app.kubernetes.io/component: broker
{{- end -}}

{{- define "chronik.labels" -}}
{{ include "chronik.releaseLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* Takes (list ROOT NAME-SUFFIX [EXTRA-LABELS]). */}}
{{- define "chronik.metadata" -}}
{{- $root := first . -}}
name: {{ include "chronik.fullname" $root }}{{ index . 1 }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- $extra := ternary (last .) dict (eq (len .) 3) | default dict }}
  {{- $labels := include "chronik.labels" $root | fromYaml }}
  {{- range $key, $value := $extra }}
  {{- if or (not (hasKey $labels $key)) (hasKey ($root.Values.commonLabels | default dict) $key) }}
  {{- $_ := set $labels $key $value }}
  {{- end }}
  {{- end }}
  {{- toYaml $labels | nindent 2 }}
{{- end -}}

{{/* The annotations in an object's metadata, if there are any. Takes a map. */}}
{{- define "chronik.annotations" -}}
{{- with . }}
  annotations: {{- toYaml . | nindent 4 }}
{{- end }}
{{- end -}}

{{/* Takes (list ROOT COMPONENT), as does the next one. */}}
{{- define "chronik.podLabels" -}}
{{- $values := (first .).Values -}}
{{- $own := set (include "chronik.releaseLabels" (first .) | fromYaml) "app.kubernetes.io/component" (last .) -}}
{{ merge $own ($values.podLabels | default dict) ($values.commonLabels | default dict) | toYaml }}
{{- end -}}

{{- define "chronik.jobPodMetadata" -}}
labels: {{- include "chronik.podLabels" . | nindent 2 }}
{{- with (first .).Values.scaling.podAnnotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* The fields that all containers share. */}}
{{- define "chronik.container" -}}
{{- $image := .Values.image -}}
{{- if $image.digest -}}
image: {{ printf "%s@%s" $image.repository $image.digest | quote }}
{{- else -}}
image: {{ printf "%s:%s" $image.repository ($image.tag | default .Chart.AppVersion) | quote }}
{{- end }}
{{- /* The default name resolves to a public registry, where it is not ours. */}}
imagePullPolicy: {{ $image.pullPolicy | default (ternary "Never" "IfNotPresent" (eq $image.repository "chronik")) }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {{- toYaml .Values.securityContext | nindent 2 }}
{{- end -}}

{{- define "chronik.jobContainer" -}}
{{ include "chronik.container" . }}
resources:
  requests: {cpu: 50m, memory: 64Mi}
  limits: {cpu: "1", memory: 512Mi}
{{- end -}}

{{- define "chronik.serviceAccountVolume" -}}
- name: service-account
  projected:
    sources:
      - serviceAccountToken: {path: token}
      - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
{{- end -}}

{{/* The fields that all pods share. */}}
{{- define "chronik.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $field := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $field }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "chronik.serviceAccount" -}}
{{ .Values.serviceAccount.existingName | default (include "chronik.fullname" .) }}
{{- end -}}

{{- define "chronik.secret" -}}
{{ .Values.secrets.existingSecret | default (printf "%s-credentials" (include "chronik.fullname" .)) }}
{{- end -}}

{{- define "chronik.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (printf "%s-tls" (include "chronik.fullname" .)) }}
{{- end -}}

{{- define "chronik.serviceHost" -}}
{{ include "chronik.fullname" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* Every form in which the cluster's DNS resolves these names, as JSON. Takes (list ROOT NAME...). */}}
{{- define "chronik.dnsNames" -}}
{{- $names := list -}}
{{- range $name := rest . -}}
{{- $qualified := print $name "." (first $).Release.Namespace -}}
{{- $names = concat $names (list $name $qualified (print $qualified ".svc") (print $qualified ".svc." (first $).Values.clusterDomain)) -}}
{{- end -}}
{{ toJson $names }}
{{- end -}}

{{- define "chronik.podDomain" -}}
{{ include "chronik.fullname" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* Takes (list ROOT ORDINAL), as do the next two. */}}
{{- define "chronik.podHost" -}}
{{ include "chronik.fullname" (first .) }}-{{ last . }}.{{ include "chronik.podDomain" (first .) }}
{{- end -}}

{{- define "chronik.peerAddress" -}}
{{ include "chronik.podHost" . }}:{{ (first .).Values.listeners.peer.port | int }}
{{- end -}}

{{- define "chronik.externalHost" -}}
{{- $external := (first .).Values.listeners.external -}}
{{- if $external.hosts -}}
{{ index $external.hosts (last .) }}
{{- else -}}
{{ include "chronik.forPod" (append . $external.host) }}
{{- end -}}
{{- end -}}

{{/* Replaces the placeholders. Takes (list ROOT ORDINAL TEXT). */}}
{{- define "chronik.forPod" -}}
{{- $ordinal := index . 1 -}}
{{- $pod := printf "%s-%d" (include "chronik.fullname" (first .)) $ordinal -}}
{{ last . | replace "{id}" (add1 $ordinal | toString) | replace "{ordinal}" (toString $ordinal) | replace "{pod}" $pod }}
{{- end -}}

{{/* Four voters tolerate no more failures than three. */}}
{{- define "chronik.voters" -}}
{{- $replicas := int .Values.replicas -}}
{{ ternary 5 (min $replicas 3) (ge $replicas 5) }}
{{- end -}}

{{/* The peer addresses of the voters. */}}
{{- define "chronik.voterAddresses" -}}
{{- range $ordinal := until (include "chronik.voters" . | int) -}}
{{ if $ordinal }},{{ end }}{{ include "chronik.peerAddress" (list $ $ordinal) }}
{{- end -}}
{{- end -}}

{{/* Takes (list ROOT LISTENER). */}}
{{- define "chronik.protocol" -}}
{{- $values := (first .).Values -}}
{{- $derived := print (ternary "SASL_" "" $values.auth.enabled) (ternary "SSL" "PLAINTEXT" $values.tls.enabled) -}}
{{ (get $values.listeners (last .)).protocol | default $derived }}
{{- end -}}

{{- define "chronik.httpScheme" -}}
{{ include "chronik.protocol" (list . "internal") | hasSuffix "SSL" | ternary "https" "http" }}
{{- end -}}

{{/* The names of the open listeners, separated by spaces. */}}
{{- define "chronik.listeners" -}}
internal peer{{ if .Values.listeners.external.enabled }} external{{ end }}{{ if .Values.metrics.serviceMonitor.enabled }} metrics{{ end }}
{{- end -}}

{{/* The `job` label of the metrics. It distinguishes this release from others. */}}
{{- define "chronik.job" -}}
{{ .Release.Namespace }}/{{ include "chronik.fullname" . }}
{{- end -}}

{{/* The size and the class of the journal's volume, as JSON. Empty without one. With --reuse-values, the chart's defaults may be missing. */}}
{{- define "chronik.journalVolume" -}}
{{- $volume := .Values.journalVolume | default dict -}}
{{- ternary (dict "size" ($volume.size | default "16Gi") "storageClass" ($volume.storageClass | default "")) dict (not (not $volume.enabled)) | toJson -}}
{{- end -}}

{{/* The values that an installed release cannot change, as JSON. */}}
{{- define "chronik.fixedValues" -}}
{{- $persistence := omit .Values.persistence "annotations" "labels" -}}
{{- range $field, $entries := pick .Values.persistence "annotations" "labels" -}}
{{- if $entries }}{{ $_ := set $persistence $field $entries }}{{ end -}}
{{- end -}}
{{ dict "persistence" $persistence "journalVolume" (include "chronik.journalVolume" . | fromJson | default "") "clusterDomain" .Values.clusterDomain "listeners.peer.port" .Values.listeners.peer.port | toJson }}
{{- end -}}
