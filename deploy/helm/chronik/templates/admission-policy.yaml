{{- if .Values.scaling.admissionPolicy }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "chronik.globalName" . }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [statefulsets/scale]
        resourceNames: [{{ include "chronik.fullname" . }}]
  validations:
    # Stopping and starting all nodes is safe.
    - expression: "!has(object.spec.replicas) || object.spec.replicas in [0, {{ int .Values.replicas }}]"
      message: "Chronik drains nodes before they stop: run `helm upgrade` with other `replicas`. `kubectl scale` accepts only 0 and {{ int .Values.replicas }}"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "chronik.globalName" . }}
  labels: {{- include "chronik.labels" . | nindent 4 }}
spec:
  policyName: {{ include "chronik.globalName" . }}
  validationActions: [Deny]
{{- end }}
