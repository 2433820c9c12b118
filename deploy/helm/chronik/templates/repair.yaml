{{- /*
A rolling update waits for each pod to be ready, and none becomes ready while a majority is broken. This Job replaces the
broken pods. It is not a hook, because `helm --wait` and Argo CD run those only once the pods are ready.
*/}}
{{- define "chronik.repairJob" -}}
{{- $name := include "chronik.fullname" . -}}
backoffLimit: 1
activeDeadlineSeconds: 3600
template:
  metadata: {{- include "chronik.jobPodMetadata" (list . "repair") | nindent 4 }}
  spec:
    {{- include "chronik.pod" . | nindent 4 }}
    serviceAccountName: {{ $name }}-repair
    restartPolicy: Never
    containers:
      - name: repair
        {{- include "chronik.jobContainer" . | nindent 8 }}
        args: [cluster, replace-pods, {{ $name }}, --namespace={{ .Release.Namespace }}, --service-account=/etc/chronik/service-account]
        volumeMounts:
          - {name: service-account, mountPath: /etc/chronik/service-account, readOnly: true}
    volumes: {{- include "chronik.serviceAccountVolume" . | nindent 6 }}
{{- end }}

{{- if ne (toJson .Values.replaceBrokenPods) "false" }}
{{- $name := include "chronik.fullname" . }}
{{- $metadata := include "chronik.metadata" (list . "-repair") | nindent 2 }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- $metadata }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- $metadata }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: [{{ $name }}]}
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, delete]
    resourceNames:
      {{- range until (int .Values.replicas) }}
      - {{ $name }}-{{ . }}
      {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-repair}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-repair, namespace: {{ quote .Release.Namespace }}}
---
{{- /* A Job is immutable and runs once, so every change gets a new name. */}}
{{- $spec := include "chronik.repairJob" . }}
{{- $hash := include (print .Template.BasePath "/statefulset.yaml") . | print $spec | sha256sum | trunc 5 }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "chronik.metadata" (list . (print "-repair-" $hash)) | nindent 2 }}
spec: {{- $spec | nindent 2 }}
{{- end }}
