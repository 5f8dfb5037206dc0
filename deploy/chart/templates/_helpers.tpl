{{/*
Helpers that take a list expect (root context, component). Every value may be absent,
because `helm upgrade --reuse-values` does not add the defaults of a newer chart.
*/}}

{{- define "sentinel.name" -}}
{{ (first .).Values.fullnameOverride | default (first .).Release.Name | trunc 43 | trimSuffix "-" }}-{{ last . }}
{{- end }}

{{- define "sentinel.domain" -}}
{{ include "sentinel.name" . }}.{{ (first .).Release.Namespace }}.svc.{{ (first .).Values.clusterDomain }}
{{- end }}

{{- define "sentinel.pods" -}}
{{ range $index := until (int (index (first .).Values (last .)).replicas) }}{{ include "sentinel.name" $ }}-{{ $index }} {{ end }}
{{- end }}

{{- define "sentinel.releaseLabels" -}}
{{ dict "app.kubernetes.io/name" (.Values.nameOverride | default .Chart.Name) "app.kubernetes.io/instance" .Release.Name | toJson }}
{{- end }}

{{- define "sentinel.labels" -}}
{{ set (include "sentinel.releaseLabels" (first .) | fromJson) "app.kubernetes.io/component" (last .) | toJson }}
{{- end }}

{{/* The labels of an object, as opposed to a selector. */}}
{{- define "sentinel.objectLabels" -}}
{{ merge (include "sentinel.labels" . | fromJson) ((first .).Values.commonLabels | default dict) | toJson }}
{{- end }}

{{- define "sentinel.metadata" -}}
{ name: {{ include "sentinel.name" . }}, labels: {{ include "sentinel.objectLabels" . }} }
{{- end }}

{{/* Takes (root context, image). global.imageRegistry replaces the image's own registry. */}}
{{- define "sentinel.image" -}}
{{- $image := last . }}
{{- with ((first .).Values.global).imageRegistry }}
{{- $image = printf "%s/%s" (trimSuffix "/" .) (regexReplaceAll "^([^/]*[.:][^/]*|localhost)/" $image "") }}
{{- end }}
{{- quote $image }}
{{- end }}

{{/* Takes (root context, key). An alternate's key follows that of its password. */}}
{{- define "sentinel.secretKey" -}}
{{- $key := trimSuffix "-alternate" (last .) -}}
{{ get ((first .).Values.auth.existingSecretKeys | default dict) $key | default $key }}{{ trimPrefix $key (last .) }}
{{- end }}

{{/* The fields of a Service that say who can reach it. Takes its values. */}}
{{- define "sentinel.exposure" -}}
type: {{ .type | default "ClusterIP" }}
{{- range $key, $value := pick . "loadBalancerSourceRanges" "externalTrafficPolicy" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* A probe's timings. Takes (the user's values, the defaults). */}}
{{- define "sentinel.probe" -}}
{{- $timings := last . }}
{{- range $key, $value := first . }}{{ $_ := set $timings $key $value }}{{ end }}
{{- toYaml $timings }}
{{- end }}

{{- define "sentinel.secretName" -}}
{{ .Values.auth.existingSecret | default (include "sentinel.name" (list . "auth")) }}
{{- end }}

{{- define "sentinel.adminAddress" -}}
{{ if (.Values.tls).enabled }}https://{{ end }}{{ include "sentinel.domain" (list . "sentinel") }}:27379
{{- end }}

{{/* A shell script: the common functions, then a file of files/. Takes (root context, component, file). */}}
{{- define "sentinel.script" -}}
{{- $root := first . -}}
MASTER={{ $root.Values.masterName }}
SERVERS={{ include "sentinel.domain" (list $root "redis") }}
SENTINELS={{ include "sentinel.domain" (list $root "sentinel") }}
ADMIN={{ include "sentinel.adminAddress" $root }}
FILES={{ $root.Values.auth.directory }}
{{ $root.Files.Get "files/common.sh" }}
{{- if $root.Values.auth.directory }}
{{- range $name, $key := include "sentinel.secrets" . | fromJson }}
{{ $name }}=$(secret '{{ $key }}')
{{- end }}
{{- end }}
{{ $root.Files.Get (printf "files/%s" (last .)) }}
{{- end }}

{{/* Takes (root context, port). */}}
{{- define "sentinel.tlsLines" -}}
port 0
tls-port {{ last . }}
tls-replication yes
tls-cert-file /tls/tls.crt
tls-key-file /tls/tls.key
tls-ca-cert-file /tls/ca.crt
tls-auth-clients {{ (first .).Values.tls.authClients | default false | ternary "yes" "no" }}
{{- end }}

{{- define "sentinel.claim" -}}
accessModes: [ReadWriteOnce]
resources: { requests: { storage: {{ .storage | default "20Gi" }} } }
{{- with .storageClass }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}

{{- define "sentinel.dnsCacheSeconds" -}}
{{ hasKey .Values "dnsCacheSeconds" | ternary .Values.dnsCacheSeconds 30 | int }}
{{- end }}

{{- define "sentinel.statefulSet" -}}
{{- $own := index (first .).Values (last .) -}}
serviceName: {{ include "sentinel.name" . }}
replicas: {{ $own.replicas }}
# The first pod may have to wait for the others.
podManagementPolicy: Parallel
# The readiness probe waits for the DNS cache too, because evictions and older controllers ignore this field.
minReadySeconds: {{ add (include "sentinel.dnsCacheSeconds" (first .)) 5 }}
selector: { matchLabels: {{ include "sentinel.labels" . }} }
volumeClaimTemplates:
  - metadata: { name: data }
    spec:
      {{- include "sentinel.claim" $own | nindent 6 }}
{{- end }}
