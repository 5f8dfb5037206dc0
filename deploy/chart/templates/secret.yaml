{{- if not .Values.auth.existingSecret }}
{{- $name := include "sentinel.secretName" . }}
{{- $stored := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  # The volumes outlive the release, so their passwords must too.
  annotations: { helm.sh/resource-policy: keep }
data:
  {{- range $key, $given := dict "redis-password" .Values.auth.redisPassword "sentinel-password" .Values.auth.sentinelPassword "admin-token" "" "operator-token" "" }}
  {{ $key }}: {{ $given | default "" | toString | b64enc | default (get $stored $key) | default (randAlphaNum 32 | b64enc) | quote }}
  {{- end }}
{{- end }}
