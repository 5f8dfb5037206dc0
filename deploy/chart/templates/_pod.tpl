{{/* The parts that all pods share. These take (root context, component), followed by what each one names. */}}

{{/* The pod settings of a component, as JSON. */}}
{{- define "sentinel.settings" -}}
{{- $settings := dict }}
{{- range $source := list (first .).Values (index (first .).Values (index . 1)) }}
{{- range $key, $value := $source }}{{ $_ := set $settings $key $value }}{{ end }}
{{- end }}
{{- omit $settings "auth" | toJson }}
{{- end }}

{{/* Also takes the values whose change restarts the pod. */}}
{{- define "sentinel.podMetadata" -}}
{{- $values := (first .).Values }}
{{- $own := include "sentinel.settings" . | fromJson }}
{{- $checksum := list (last .) $values.auth $values.tls | toJson | sha256sum -}}
labels: {{ merge (include "sentinel.labels" (initial .) | fromJson) ($own.podLabels | default dict) ($values.commonLabels | default dict) | toJson }}
annotations: {{ merge (dict "checksum/config" $checksum) ($own.podAnnotations | default dict) | toJson }}
{{- end }}

{{/* Also takes the pod's volumes. */}}
{{- define "sentinel.pod" -}}
{{- $root := first . }}
{{- $own := include "sentinel.settings" . | fromJson }}
{{- $selector := dict "matchLabels" (include "sentinel.labels" (initial .) | fromJson) }}
{{- $volumes := concat (last .) ($own.extraVolumes | default list) }}
{{- if ($root.Values.tls).enabled }}
{{- $volumes = append $volumes (dict "name" "tls" "secret" (dict "secretName" $root.Values.tls.existingSecret)) }}
{{- end }}
{{- range ($root.Values.global).imagePullSecrets }}
{{- $_ := set $own "imagePullSecrets" (append ($own.imagePullSecrets | default list) (kindIs "string" . | ternary (dict "name" .) .)) }}
{{- end }}
{{- $first := eq (index . 1) "test" | ternary list ($own.initContainers | default list) }}
{{- if has (index . 1) (list "redis" "backup") }}{{ $first = append $first (include "sentinel.tools" $root | fromYaml) }}{{ end }}
{{- $_ := set $own "initContainers" $first -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- range $key := list "imagePullSecrets" "initContainers" "nodeSelector" "tolerations" "affinity" "topologySpreadConstraints" "priorityClassName" "serviceAccountName" }}
{{- with get $own $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- if and $own.spreadAcrossNodes (not $own.affinity) }}
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - { topologyKey: kubernetes.io/hostname, labelSelector: {{ toJson $selector }} }
{{- end }}
{{- if and $own.spreadAcrossZones (not $own.topologySpreadConstraints) }}
topologySpreadConstraints:
  - { maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway, labelSelector: {{ toJson $selector }} }
{{- end }}
{{- if hasKey $own "podSecurityContext" }}
securityContext: {{ toJson $own.podSecurityContext }}
{{- else }}
securityContext: { runAsNonRoot: true, runAsUser: 999, runAsGroup: 999, fsGroup: 999, fsGroupChangePolicy: OnRootMismatch, seccompProfile: { type: RuntimeDefault } }
{{- end }}
volumes: {{ toJson $volumes }}
{{- end }}

{{/* Takes the root context. */}}
{{- define "sentinel.anyContainer" -}}
{{- with .Values.imagePullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
{{- if hasKey .Values "containerSecurityContext" }}
securityContext: {{ toJson .Values.containerSecurityContext }}
{{- else }}
securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
{{- end }}
{{- end }}

{{/* A component's secrets, as JSON: each variable with its key in the Secret, or its file. A key that ends with ? may be absent. */}}
{{- define "sentinel.secrets" -}}
{{- $server := dict "REDISCLI_AUTH" "redis-password" "REDIS_PASSWORD_ALTERNATE" "redis-password-alternate?" "SENTINEL_ADMIN_TOKEN" "operator-token" }}
{{- $proxy := dict "SENTINEL_PROXY_PASSWORD" "redis-password" "SENTINEL_PROXY_SENTINEL_PASSWORD" "sentinel-password" }}
{{- $sentinel := dict
  "REDIS_PASSWORD" "redis-password"
  "REDISCLI_AUTH" "sentinel-password" "SENTINEL_PASSWORD_ALTERNATE" "sentinel-password-alternate?"
  "DISCOVERY_PASSWORD" "discovery-password?" "DISCOVERY_PASSWORD_ALTERNATE" "discovery-password-alternate?"
  "SENTINEL_ADMIN_TOKEN" "admin-token" "ADMIN_TOKEN_ALTERNATE" "admin-token-alternate?"
  "OPERATOR_TOKEN" "operator-token" "OPERATOR_TOKEN_ALTERNATE" "operator-token-alternate?"
  "READER_TOKEN" "reader-token?" "READER_TOKEN_ALTERNATE" "reader-token-alternate?" }}
{{- get (dict "sentinel" $sentinel "proxy" $proxy) (index . 1) | default $server | toJson }}
{{- end }}

{{/* The end of a pod's main container, and its sidecars. Also takes the volumes to mount at /NAME. */}}
{{- define "sentinel.container" -}}
{{- $root := first . }}
{{- $own := include "sentinel.settings" . | fromJson }}
{{- $isTls := ($root.Values.tls).enabled }}
  {{- include "sentinel.anyContainer" $root | nindent 2 }}
  resources: {{ $own.resources | default $root.Values.redis.resources | toJson }}
  env:
    {{- range $name, $key := include "sentinel.secrets" . | fromJson }}
    {{- if not $root.Values.auth.directory }}
    - { name: {{ $name }}, valueFrom: { secretKeyRef: { name: {{ include "sentinel.secretName" $root }}, key: {{ include "sentinel.secretKey" (list $root (trimSuffix "?" $key)) | quote }}, optional: {{ hasSuffix "?" $key }} } } }
    {{- else if eq $name "SENTINEL_ADMIN_TOKEN" }}
    - { name: SENTINEL_ADMIN_TOKEN_FILE, value: {{ $root.Values.auth.directory }}/{{ $key }} }
    {{- end }}
    {{- end }}
    {{- if eq (index . 1) "backup" }}
    - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
    {{- end }}
    {{- if $isTls }}
    - { name: SENTINEL_ADMIN_CACERT, value: /tls/ca.crt }
    - { name: SENTINEL_ADMIN_ADDRESS, value: "https://127.0.0.1:27379" }
    {{- end }}
    {{- range $own.extraEnv }}
    - {{ toJson . }}
    {{- end }}
  volumeMounts:
    {{- range concat (index . 2) ($isTls | default false | ternary (list "tls") list) }}
    - { name: {{ . }}, mountPath: /{{ . }} }
    {{- end }}
    {{- range $own.extraVolumeMounts }}
    - {{ toJson . }}
    {{- end }}
{{- range eq (index . 1) "test" | ternary list $own.sidecars }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* Copies sentinel-node into the volume "tools", for the Redis image. Takes the root context. */}}
{{- define "sentinel.tools" -}}
name: tools
image: {{ include "sentinel.image" (list . .Values.image) }}
command: [install, /usr/local/bin/sentinel-node, /tools/]
resources: {{ toJson .Values.sentinel.resources }}
volumeMounts: [{ name: tools, mountPath: /tools }]
{{- include "sentinel.anyContainer" . }}
{{- end }}
