{{/* Helpers that take a list expect (root context, component). */}}

{{- define "sentinel.name" -}}
{{ (first .).Release.Name | trunc 43 | trimSuffix "-" }}-{{ last . }}
{{- end }}

{{- define "sentinel.domain" -}}
{{ include "sentinel.name" . }}.{{ (first .).Release.Namespace }}.svc.{{ (first .).Values.clusterDomain }}
{{- end }}

{{- define "sentinel.labels" -}}
{{ dict "app.kubernetes.io/name" (first .).Chart.Name "app.kubernetes.io/instance" (first .).Release.Name "app.kubernetes.io/component" (last .) | toJson }}
{{- end }}

{{- define "sentinel.secretName" -}}
{{ .Values.auth.existingSecret | default (include "sentinel.name" (list . "auth")) }}
{{- end }}

{{- define "sentinel.secret" -}}
{ secretKeyRef: { name: {{ include "sentinel.secretName" (first .) }}, key: {{ last . }} } }
{{- end }}

{{/* A shell function that quotes any password for a Redis configuration file. */}}
{{- define "sentinel.quote" -}}
quote() { printf '"%s"' "$(printf %s "$1" | od -An -v -tx1 | tr -d '\n' | sed 's/ /\\x/g')"; }
{{- end }}

{{- define "sentinel.containerSecurity" -}}
{ allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
{{- end }}

{{- define "sentinel.pod" -}}
{{- $values := (first .).Values -}}
automountServiceAccountToken: false
enableServiceLinks: false
imagePullSecrets: {{ toJson $values.imagePullSecrets }}
nodeSelector: {{ toJson $values.nodeSelector }}
tolerations: {{ toJson $values.tolerations }}
securityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- if $values.spreadAcrossNodes }}
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector: { matchLabels: {{ include "sentinel.labels" . }} }
{{- end }}
{{- end }}

{{- define "sentinel.statefulSet" -}}
{{- $own := index (first .).Values (last .) -}}
serviceName: {{ include "sentinel.name" . }}
replicas: {{ $own.replicas }}
# The first pod may have to wait for the others.
podManagementPolicy: Parallel
selector: { matchLabels: {{ include "sentinel.labels" . }} }
volumeClaimTemplates:
  - metadata: { name: data }
    spec:
      accessModes: [ReadWriteOnce]
      resources: { requests: { storage: {{ $own.storage }} } }
      {{- with $own.storageClass }}
      storageClassName: {{ quote . }}
      {{- end }}
{{- end }}
