apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "chronik.metadata" (list . "") | nindent 2 }}
data:
  # The Job that runs before an upgrade reads the previous value.
  replicas: {{ int .Values.replicas | quote }}
  {{- range $ordinal := until (int .Values.replicas) }}
  {{ include "chronik.fullname" $ }}-{{ $ordinal }}.toml: |
    {{- include "chronik.podConfig" (list $ $ordinal) | nindent 4 }}
  {{- end }}
{{- with (.Values.apply).file }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "chronik.metadata" (list $ "-apply") | nindent 2 }}
# Base64 keeps every byte, also of a file in UTF-16.
binaryData:
  cluster.yaml: {{ b64enc . | quote }}
{{- end }}
