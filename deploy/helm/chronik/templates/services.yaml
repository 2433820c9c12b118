{{- $name := include "chronik.fullname" . }}
{{- $external := .Values.listeners.external }}
{{- $service := .Values.service | default dict }}
{{- $scheme := include "chronik.httpScheme" . }}
# The bootstrap address.
apiVersion: v1
kind: Service
metadata:
  {{- include "chronik.metadata" (list . "") | nindent 2 }}
  {{- include "chronik.annotations" $service.annotations }}
spec:
  # With full disks or without a quorum no pod is ready, but clients must still connect, to read or to delete data.
  publishNotReadyAddresses: {{ dig "publishNotReadyAddresses" true $service }}
  selector: {{- include "chronik.selector" . | nindent 4 }}
  ports:
    - {name: internal, port: {{ int .Values.listeners.internal.port }}, targetPort: internal, appProtocol: tcp}
---
# Only ready pods: unlike Kafka clients, many HTTP clients do not retry a failed connection.
apiVersion: v1
kind: Service
metadata:
  {{- include "chronik.metadata" (list . "-http") | nindent 2 }}
  {{- include "chronik.annotations" $service.httpAnnotations }}
spec:
  selector: {{- include "chronik.selector" . | nindent 4 }}
  ports:
    - {name: {{ $scheme }}, port: {{ int .Values.listeners.internal.port }}, targetPort: internal, appProtocol: {{ $scheme }}}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "chronik.metadata" (list . "-headless" (dict "app.kubernetes.io/component" "headless")) | nindent 2 }}
  {{- include "chronik.annotations" $service.headlessAnnotations }}
spec:
  clusterIP: None
  # Nodes must find each other to become ready, and a node that is out of sync may still lead partitions.
  publishNotReadyAddresses: true
  selector: {{- include "chronik.selector" . | nindent 4 }}
  ports:
    {{- range without (include "chronik.listeners" . | splitList " ") "external" }}
    - {name: {{ . }}, port: {{ int (get $.Values.listeners .).port }}, targetPort: {{ . }}, appProtocol: tcp}
    {{- end }}
{{- range $ordinal := until (ternary (int .Values.replicas) 0 $external.enabled) }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "chronik.metadata" (list $ (printf "-%d-external" $ordinal)) | nindent 2 }}
  {{- with $external.annotations }}
  annotations:
    {{- range $key, $value := . }}
    {{ quote $key }}: {{ include "chronik.forPod" (list $ $ordinal $value) | replace "{host}" (include "chronik.externalHost" (list $ $ordinal)) | quote }}
    {{- end }}
  {{- end }}
spec:
  type: {{ $external.type }}
  publishNotReadyAddresses: true
  {{- with $external.loadBalancerClass }}
  loadBalancerClass: {{ quote . }}
  {{- end }}
  {{- if and (eq $external.type "LoadBalancer") $external.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson $external.loadBalancerSourceRanges }}
  {{- end }}
  selector:
    {{- include "chronik.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $ordinal }}
  ports:
    - name: external
      port: {{ int $external.port }}
      targetPort: external
      appProtocol: tcp
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $external.firstNodePort $ordinal }}
      {{- end }}
{{- end }}
