{{- if not .Values.serviceAccount.existingName }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "chronik.metadata" (list . "") | nindent 2 }}
  {{- include "chronik.annotations" .Values.serviceAccount.annotations }}
automountServiceAccountToken: false
{{- end }}
{{- if and .Values.rack.enabled (eq .Values.rack.source "node") .Values.rack.createClusterRole }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "chronik.globalName" . }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "chronik.globalName" . }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ include "chronik.globalName" . }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "chronik.serviceAccount" . | quote }}, namespace: {{ quote .Release.Namespace }}}
{{- end }}
