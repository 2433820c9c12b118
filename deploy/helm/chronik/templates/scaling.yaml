{{- /*
Both Jobs exist in every revision and find out for themselves what to do: a rollback runs the hooks that were rendered
for an earlier revision, and Argo CD renders without access to the cluster.
*/}}
{{- $name := include "chronik.fullname" . }}
{{- $scaling := .Values.scaling }}
{{- $factor := min .Values.replicas .Values.replicationFactor }}
{{- $minIsr := int .Values.minInsyncReplicas | default (ternary (div $factor 2 | add1) 1 (ge $factor 3)) | min $factor }}
{{- $connect := list
  (print "--bootstrap-server=" (include "chronik.voterAddresses" .))
  "--user=admin"
  "--user-password-file=/etc/chronik/secrets/admin-password" }}
{{- $scale := concat (list "cluster" "scale" (int .Values.replicas | toString)
  (print "--voters=" (include "chronik.voters" .))
  (print "--replication-factor=" $factor)
  (print "--min-insync-replicas=" $minIsr)
  (ternary "--lower-replication-factor" "" $scaling.lowerReplicationFactor)
  (ternary "" "--no-rebalance" $scaling.rebalance)
  "--timeout=15") $connect | compact }}
{{- $before := list (dict "name" "drain" "args" (concat $scale (list "--prepare" "--current-nodes-file=/etc/chronik/pods/replicas" (print "--wait=" $scaling.refuseAfter)))) }}
{{- $after := list (dict "name" "scale" "args" (append $scale (print "--wait=" $scaling.waitForPods))) }}
{{- if .Values.metrics.serviceMonitor.enabled }}
{{- $after = append $after (dict "name" "metrics-user" "args" (concat (list "user" "create" "prometheus" "--password-file=/etc/chronik/secrets/metrics-password") $connect)) }}
{{- $after = append $after (dict "name" "metrics-acl" "args" (concat (list "acl" "allow" "User:prometheus" "describe" "--cluster") $connect)) }}
{{- end }}
{{- range $job := list
  (dict "suffix" "-drain" "hooks" "pre-upgrade,pre-rollback" "steps" $before "isEarly" true)
  (dict "suffix" "-scale" "hooks" "post-install,post-upgrade,post-rollback" "steps" $after "isEarly" false) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "chronik.metadata" (list $ $job.suffix) | nindent 2 }}
  annotations:
    helm.sh/hook: {{ $job.hooks }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # A refusal is final. The second Job may lose its connection to a restarting node, or be evicted.
  backoffLimit: {{ ternary 0 2 $job.isEarly }}
  ttlSecondsAfterFinished: 86400
  template:
    metadata: {{- include "chronik.jobPodMetadata" (list $ "scaling") | nindent 6 }}
    spec:
      {{- include "chronik.pod" $ | nindent 6 }}
      restartPolicy: Never
      {{- /* Init containers run one after another. */}}
      {{- range $field, $steps := dict "initContainers" (initial $job.steps) "containers" (list (last $job.steps)) }}
      {{- if $steps }}
      {{ $field }}:
        {{- range $steps }}
        - name: {{ .name }}
          {{- include "chronik.jobContainer" $ | nindent 10 }}
          args: {{- toYaml .args | nindent 12 }}
          volumeMounts:
            - {name: pods, mountPath: /etc/chronik/pods, readOnly: true}
            - {name: secrets, mountPath: /etc/chronik/secrets, readOnly: true}
        {{- end }}
      {{- end }}
      {{- end }}
      # Argo CD runs the first Job before the installation too, when neither of these exists.
      volumes:
        - {name: pods, configMap: {name: {{ $name }}, optional: {{ $job.isEarly }}}}
        - name: secrets
          secret:
            secretName: {{ include "chronik.secret" $ | quote }}
            optional: {{ $job.isEarly }}
            defaultMode: 288 # 0440
            items:
              - {key: admin-password, path: admin-password}
              {{- if $.Values.metrics.serviceMonitor.enabled }}
              - {key: metrics-password, path: metrics-password}
              {{- end }}
{{- end }}
