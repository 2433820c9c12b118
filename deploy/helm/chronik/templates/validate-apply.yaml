{{- /* The mistakes in apply.file that `chronik diff` cannot find, because they concern the chart. */ -}}
{{- with (.Values.apply).file -}}
{{- /* Helm stores values as JSON, which replaces the byte order mark of UTF-16. */ -}}
{{- if hasPrefix "\ufffd" . -}}
{{- fail "Helm cannot reuse an apply.file in UTF-16: save it as UTF-8, and pass it again with --set-file apply.file=PATH" -}}
{{- end -}}
{{- $file := fromYaml . -}}
{{- if or $file.Error (not (or $file (contains "{" .))) -}}
{{- fail (printf "apply.file must be the text of a YAML file, not its path: use --set-file apply.file=PATH, and check the file with `chronik diff`. It starts with %q (%s)" (trunc 40 .) ($file.Error | default "no content")) -}}
{{- end -}}

{{- if and (kindIs "map" $file.cluster) (kindIs "map" ($file.cluster).configs) -}}
{{- with pick $file.cluster.configs "default.replication.factor" "min.insync.replicas" -}}
{{- fail (printf "apply.file would override the chart's replication at every restart: remove %s from its cluster.configs, and use the values replicationFactor and minInsyncReplicas" (keys . | sortAlpha | join " and ")) -}}
{{- end -}}
{{- end -}}

{{- range $schema := ternary $file.schemas list (kindIs "slice" $file.schemas) -}}
{{- if and (kindIs "map" $schema) $schema.file -}}
{{- $path := toString $schema.file -}}
{{- $path = ternary $path (print "/etc/chronik/apply/" $path) (isAbs $path) | clean -}}
{{- $isMounted := false -}}
{{- range $.Values.extraVolumeMounts -}}
{{- if hasPrefix (print (clean .mountPath) "/") (print $path "/") }}{{ $isMounted = true }}{{ end -}}
{{- end -}}
{{- if not $isMounted -}}
{{- fail (printf "apply.file: the pods do not have the file %v of subject %v: replace `file` with `schema` and the schema's text (and `type`, unless it is Avro), or give an absolute path in one of extraVolumeMounts" $schema.file $schema.subject) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
