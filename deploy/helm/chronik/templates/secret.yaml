{{- if not .Values.secrets.existingSecret }}
{{- $installed := (lookup "v1" "Secret" .Release.Namespace (include "chronik.secret" .)).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "chronik.metadata" (list . "-credentials") | nindent 2 }}
  annotations:
    # The volumes outlive the release too.
    helm.sh/resource-policy: keep
# `helm template` cannot look up the installed values. Applying its new ones must fail, or it would split the cluster.
immutable: true
data:
  {{- range list "admin-password" "cluster-secret" "metrics-password" }}
  {{ . }}: {{ get $installed . | default (randAlphaNum 43 | b64enc) | quote }}
  {{- end }}
{{- end }}
