{{- $metrics := .Values.metrics }}
{{- $job := include "chronik.job" . }}
{{- if $metrics.serviceMonitor.enabled }}
# A ServiceMonitor reads the user name from a Secret too.
apiVersion: v1
kind: Secret
metadata:
  {{- include "chronik.metadata" (list . "-metrics") | nindent 2 }}
data:
  username: {{ b64enc "prometheus" }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "chronik.metadata" (list . "" $metrics.serviceMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "chronik.releaseLabels" . | nindent 6 }}
      app.kubernetes.io/component: headless
  endpoints:
    - port: metrics
      path: /metrics
      interval: {{ $metrics.serviceMonitor.interval }}
      scheme: {{ ternary "https" "http" .Values.tls.enabled }}
      {{- if .Values.tls.enabled }}
      tlsConfig:
        serverName: {{ include "chronik.serviceHost" . }}
        ca:
          secret: {name: {{ include "chronik.tlsSecret" . | quote }}, key: ca.crt}
      {{- end }}
      basicAuth:
        username: {name: {{ include "chronik.fullname" . }}-metrics, key: username}
        password: {name: {{ include "chronik.secret" . | quote }}, key: metrics-password}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ quote $job }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if $metrics.prometheusRule.enabled }}
{{- /* Restrict every metric to this release: the rules aggregate, and one Prometheus may scrape several clusters. */}}
{{- $selector := printf "{job=%q}" $job }}
{{- $groups := (.Files.Get "files/alerts.yml" | fromYaml).groups | required "files/alerts.yml has no rules: it must be a symbolic link to deploy/prometheus/alerts.yml" }}
{{- range $groups }}
{{- range .rules }}
{{- $expression := regexReplaceAll "\\bchronik_\\w+" (replace "{job=\"chronik\"}" $selector .expr) (print "${0}" $selector) }}
{{- $_ := set . "expr" (replace "}{" ", " $expression) }}
{{- $_ := set . "labels" (merge (dict "job" $job "namespace" $.Release.Namespace) .labels) }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "chronik.metadata" (list . "" $metrics.prometheusRule.labels) | nindent 2 }}
spec:
  groups: {{- toYaml $groups | nindent 4 }}
{{- end }}
{{- if $metrics.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "chronik.metadata" (list . "-dashboard" $metrics.dashboard.labels) | nindent 2 }}
data:
  chronik.json: {{ .Files.Get "files/dashboard.json" | toJson }}
{{- end }}
