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
