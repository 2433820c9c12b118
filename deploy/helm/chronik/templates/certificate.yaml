{{- if and .Values.tls.enabled .Values.tls.certManager.issuerRef }}
{{- $name := include "chronik.fullname" . }}
{{- /* The wildcard covers future pods, so that they need not wait for a new certificate. */}}
{{- $names := include "chronik.dnsNames" (list . $name (print $name "-http")) | fromJsonArray }}
{{- $names = append $names (print "*." (include "chronik.podDomain" .)) }}
{{- $addresses := list }}
{{- range $ordinal := until (ternary (int .Values.replicas) 0 .Values.listeners.external.enabled) }}
{{- $host := include "chronik.externalHost" (list $ $ordinal) }}
{{- if regexMatch "^[0-9.]+$|:" $host }}
{{- $addresses = append $addresses $host }}
{{- else }}
{{- $names = append $names $host }}
{{- end }}
{{- end }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "chronik.metadata" (list . "") | nindent 2 }}
spec:
  secretName: {{ include "chronik.tlsSecret" . }}
  issuerRef: {{- toYaml .Values.tls.certManager.issuerRef | nindent 4 }}
  commonName: {{ $name }}
  dnsNames: {{- concat $names (.Values.tls.certManager.extraDnsNames | default list) | uniq | toYaml | nindent 4 }}
  {{- with $addresses }}
  ipAddresses: {{- uniq . | toYaml | nindent 4 }}
  {{- end }}
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Always}
  usages: [digital signature, server auth]
{{- end }}
