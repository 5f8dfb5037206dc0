{{- if (.Values.backup).enabled }}
{{- $this := list . "backup" }}
{{- $claim := .Values.backup.existingClaim | default (include "sentinel.name" $this) }}
{{- if not .Values.backup.existingClaim }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: {{ $claim }}, labels: {{ include "sentinel.objectLabels" $this }}, annotations: { helm.sh/resource-policy: keep } }
spec:
  {{- include "sentinel.claim" .Values.backup | nindent 2 }}
{{- end }}
{{- $volumes := list
  (dict "name" "backup" "persistentVolumeClaim" (dict "claimName" $claim))
  (dict "name" "config" "configMap" (dict "name" (include "sentinel.name" (list . "config"))))
  (dict "name" "data" "emptyDir" dict)
  (dict "name" "tools" "emptyDir" dict) }}
{{- range $task := list "backup" "restore" }}
---
apiVersion: batch/v1
kind: CronJob
metadata: {{ include "sentinel.metadata" (list $ $task) }}
spec:
  {{- if eq $task "backup" }}
  schedule: {{ $.Values.backup.schedule | default "0 3 * * *" | quote }}
  {{- else }}
  # Only a template for `kubectl create job --from`. The date never comes.
  suspend: true
  schedule: "0 0 31 2 *"
  {{- end }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: {{ eq $task "backup" | ternary 3 0 }}
      template:
        metadata:
          {{- include "sentinel.podMetadata" (append $this "") | nindent 10 }}
        spec:
          restartPolicy: Never
          {{- include "sentinel.pod" (append $this $volumes) | nindent 10 }}
          containers:
            - name: {{ $task }}
              image: {{ include "sentinel.image" (list $ $.Values.redis.image) }}
              command:
                - sh
                - -ec
                - |
                  KEEP={{ $.Values.backup.keep | default 7 | int }}
                  FILE={{ $.Values.backup.restoreFile }}
                  DURABILITY={{ $.Values.durability }}
                  PODS={{ include "sentinel.pods" (list $ "redis") | quote }}
                  {{- include "sentinel.script" (list $ "backup" "jobs.sh") | nindent 18 }}
                  {{ $task }}
            {{- include "sentinel.container" (list $ "backup" (list "backup" "config" "data" "tools")) | nindent 12 }}
{{- end }}
{{- end }}
