{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "chronik.metadata" (list . "") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "chronik.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "chronik.releaseLabels" . | nindent 14 }}
    - ports:
        {{- range without (include "chronik.listeners" . | splitList " ") "peer" }}
        - port: {{ int (get $.Values.listeners .).port }}
        {{- end }}
      {{- with .Values.networkPolicy.from }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
