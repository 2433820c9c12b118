{{- $name := include "chronik.fullname" . }}
{{- $readsNode := and .Values.rack.enabled (eq .Values.rack.source "node") }}
{{- $declared := (.Values.apply).file | default "" }}
{{- $journal := include "chronik.journalVolume" . | fromJson }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "chronik.metadata" (list . "") | nindent 2 }}
  annotations:
    chronik/fixed-values: {{ include "chronik.fixedValues" . | quote }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ $name }}-headless
  # A new cluster forms only when all its voters run.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "chronik.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "chronik.podLabels" (list . "broker") | nindent 8 }}
      annotations:
        {{- /* Adding or removing observers restarts no pod. */}}
        {{- $config := print (include "chronik.podConfig" (list . 0)) (toJson .Values.listeners.external.hosts) $declared }}
        {{- merge (dict "checksum/config" (sha256sum $config)) (.Values.podAnnotations | default dict) | toYaml | nindent 8 }}
    spec:
      {{- include "chronik.pod" . | nindent 6 }}
      serviceAccountName: {{ include "chronik.serviceAccount" . }}
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      affinity:
        {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "chronik.selector" . | fromYaml)) }}
        {{- if .Values.affinity }}
        {{- toYaml .Values.affinity | nindent 8 }}
        {{- else if eq .Values.podAntiAffinity "required" }}
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $term }}]
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ toJson $term }}}]
        {{- end }}
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - topologyKey: {{ .Values.rack.nodeLabel | quote }}
          maxSkew: 1
          whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" .Values.rack.enabled }}
          labelSelector: {{ toJson $term.labelSelector }}
        {{- end }}
      initContainers:
        # The pod keeps this copy of its settings, so a restarted container never sees those of a later revision.
        - name: config
          {{- include "chronik.container" . | nindent 10 }}
          args:
            - cluster
            - pod-config
            - $(POD_NAME)
            - --from=/etc/chronik/pods
            - --out=/etc/chronik/config/chronik.toml
            {{- if $readsNode }}
            - --node-label={{ .Values.rack.nodeLabel }}
            - --node=$(NODE_NAME)
            - --service-account=/etc/chronik/service-account
            {{- else if .Values.rack.enabled }}
            - --zone=$(ZONE)
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- if $readsNode }}
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            {{- else if .Values.rack.enabled }}
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            {{- end }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: pods, mountPath: /etc/chronik/pods, readOnly: true}
            - {name: config, mountPath: /etc/chronik/config}
            {{- if $readsNode }}
            - {name: service-account, mountPath: /etc/chronik/service-account, readOnly: true}
            {{- end }}
      containers:
        - name: chronik
          {{- include "chronik.container" . | nindent 10 }}
          args: [raft-cluster]
          env:
            - {name: CHRONIK_CONFIG, value: /etc/chronik/config/chronik.toml}
            - {name: KRB5RCACHEDIR, value: /var/cache/krb5}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with .Values.extraEnvFrom }}
            {{- include "chronik.maskedVariables" $ | trim | nindent 12 }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            {{- range include "chronik.listeners" . | splitList " " }}
            - {name: {{ . }}, containerPort: {{ int (get $.Values.listeners .).port }}}
            {{- end }}
          # The peer port needs neither TLS nor a client certificate. /health/live succeeds during recovery too.
          livenessProbe:
            httpGet: {path: /health/live, port: peer}
            timeoutSeconds: 5
            failureThreshold: 6
          # A rolling update proceeds when a pod is ready, so ready must mean in sync.
          readinessProbe:
            httpGet: {path: /health/in-sync, port: peer}
            timeoutSeconds: 3
            periodSeconds: 5
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/chronik}
            {{- if $journal }}
            - {name: journal, mountPath: /var/lib/chronik-journal}
            {{- end }}
            - {name: config, mountPath: /etc/chronik/config, readOnly: true}
            - {name: secrets, mountPath: /etc/chronik/secrets, readOnly: true}
            - {name: replay-cache, mountPath: /var/cache/krb5}
            {{- if .Values.tls.enabled }}
            - {name: tls, mountPath: /etc/chronik/tls, readOnly: true}
            {{- end }}
            {{- if $declared }}
            - {name: apply, mountPath: /etc/chronik/apply, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- range .Values.sidecars }}
        {{- $sidecar := deepCopy . }}
        - {{ set $sidecar "securityContext" (dig "securityContext" $.Values.securityContext $sidecar) | toJson }}
        {{- end }}
      volumes:
        - {name: pods, configMap: {name: {{ $name }}}}
        - {name: config, emptyDir: {}}
        - {name: replay-cache, emptyDir: {}}
        - name: secrets
          secret:
            secretName: {{ include "chronik.secret" . | quote }}
            defaultMode: 288 # 0440
            items:
              - {key: admin-password, path: admin-password}
              - {key: cluster-secret, path: cluster-secret}
        {{- if .Values.tls.enabled }}
        - {name: tls, secret: {secretName: {{ include "chronik.tlsSecret" . | quote }}, defaultMode: 288}}
        {{- end }}
        {{- if $readsNode }}
        {{- include "chronik.serviceAccountVolume" . | nindent 8 }}
        {{- end }}
        {{- if $declared }}
        - {name: apply, configMap: {name: {{ $name }}-apply}}
        {{- end }}
        {{- if not .Values.persistence.enabled }}
        - {name: data, emptyDir: {}}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- if .Values.persistence.enabled }}
  volumeClaimTemplates:
    # These fields are immutable, so they contain neither a version nor commonLabels.
    {{- range $claim, $volume := dict "data" .Values.persistence "journal" $journal }}
    {{- if $volume }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: {{ $claim }}
        {{- range $field := list "annotations" "labels" }}
        {{- with get $.Values.persistence $field }}
        {{ $field }}: {{ toJson . }}
        {{- end }}
        {{- end }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $volume.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote $volume.size }}}
    {{- end }}
    {{- end }}
  {{- end }}
