{{- define "sentinel.derivedToken" -}}
{{ with last . }}{{ printf "%s:%s" (first $) . | sha256sum }}{{ end }}
{{- end }}

{{- $monitoring := .Values.monitoring | default dict }}
{{- if and .Values.auth.directory (not .Values.auth.existingSecret) (or ($monitoring.exporter).enabled ($monitoring.serviceMonitor).enabled) }}
{{- fail "the exporter and the ServiceMonitor cannot read auth.directory: also set auth.existingSecret, with redis-password and reader-token" }}
{{- end }}
{{- if and .Values.auth.existingSecretKeys (not .Values.auth.existingSecret) }}
{{- fail "auth.existingSecretKeys names the keys of your own Secret: also set auth.existingSecret" }}
{{- end }}
{{- if not (or .Values.auth.existingSecret .Values.auth.directory) }}
{{- $name := include "sentinel.secretName" . }}
{{- $stored := dict }}
{{- range $key, $value := (lookup "v1" "Secret" .Release.Namespace $name).data }}{{ $_ := set $stored $key (b64dec $value) }}{{ end }}
{{- $alternates := .Values.auth.alternate | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{ include "sentinel.objectLabels" (list . "auth") }}
  # The volumes outlive the release, so their passwords must too.
  annotations: { helm.sh/resource-policy: keep }
data:
  {{- range $key, $setting := dict "redis-password" "redisPassword" "sentinel-password" "sentinelPassword" "discovery-password" "discoveryPassword" "admin-token" "adminToken" "operator-token" "operatorToken" "reader-token" "readerToken" }}
  {{- $old := get $stored $key }}
  {{- $new := get $.Values.auth $setting }}
  {{- $alternate := get $alternates $setting }}
  {{- /* A derived token changes with the admin token, which grants more. */}}
  {{- if and (has $key (list "operator-token" "reader-token")) (not $new) (has $old (list "" (include "sentinel.derivedToken" (list $key (get $stored "admin-token"))))) }}
  {{- $new = include "sentinel.derivedToken" (list $key $.Values.auth.adminToken) }}
  {{- $alternate = $alternate | default (include "sentinel.derivedToken" (list $key $alternates.adminToken)) }}
  {{- end }}
  {{- $new = $new | default $old | default (randAlphaNum 32) }}
  {{- $isRotated := and (eq $new (get $stored (print $key "-alternate"))) (eq $old $alternate) }}
  {{- if and $.Release.IsUpgrade $old (ne $new $old) (not $isRotated) (or (get $.Values.auth $setting) (hasSuffix "password" $key)) }}
  {{- fail (printf "changing %s in one step would lock out the running pods. First upgrade with the new value in auth.alternate.%s, then swap it with auth.%s. See docs/KUBERNETES.md" $key $setting $setting) }}
  {{- end }}
  {{ $key }}: {{ b64enc $new | quote }}
  {{- with $alternate }}
  {{ $key }}-alternate: {{ b64enc . | quote }}
  {{- end }}
  {{- end }}
{{- end }}
