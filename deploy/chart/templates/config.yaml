{{- if gt (int .Values.sentinel.quorum) (int .Values.sentinel.replicas) }}
{{- fail "sentinel.quorum exceeds sentinel.replicas, so no failover could start: lower the quorum" }}
{{- end }}
{{- if and (eq .Values.durability "sync") (lt (int .Values.redis.replicas) 3) }}
{{- fail "durability sync needs three servers: raise redis.replicas" }}
{{- end }}
{{- $fence := get (dict "true" "yes" "yes" "yes" "no" "no") (toString .Values.fenceIsolatedMaster) }}
{{- if and (eq $fence "yes") (eq .Values.durability "sync") }}
{{- fail "fenceIsolatedMaster is for durability async: turn one of them off" }}
{{- end }}
{{- if and .Values.trustAof (or (ne .Values.durability "sync") (not .Values.redis.appendonly)) }}
{{- fail "trustAof needs durability sync and redis.appendonly: set those, or turn it off" }}
{{- end }}
{{- if and (.Values.tls).enabled (not .Values.tls.existingSecret) }}
{{- fail "tls.enabled needs a certificate: set tls.existingSecret to a Secret with tls.crt, tls.key and ca.crt" }}
{{- end }}
{{- $sentinel := list . "sentinel" }}
{{- $redis := list . "redis" }}
{{- $running := dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace (include "sentinel.name" $sentinel)) }}
{{- if lt (mul .Values.sentinel.replicas 2) (int $running) }}
{{- fail "removing most sentinels at once would lose the majority: lower sentinel.replicas by 2 at a time" }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata: {{ include "sentinel.metadata" (list . "config") }}
data:
  sentinel.conf: |
    dir /data
    admin-bind 0.0.0.0
    {{- if (.Values.tls).enabled }}
    admin-tls yes
    {{- include "sentinel.tlsLines" (list . 26379) | nindent 4 }}
    {{- end }}
    sentinel resolve-hostnames yes
    sentinel announce-hostnames yes
    sentinel monitor {{ .Values.masterName }} {{ include "sentinel.name" $redis }}-0.{{ include "sentinel.domain" $redis }} 6379 {{ .Values.sentinel.quorum }}
    sentinel down-after-milliseconds {{ .Values.masterName }} {{ int .Values.sentinel.downAfterMilliseconds }}
    {{- $crash := .Values.sentinel.crashDownAfterMilliseconds }}
    {{- if eq (toString $crash) "auto" }}
    {{- $crash = ternary 100 0 (eq .Values.durability "sync") }}
    {{- end }}
    sentinel crash-down-after-milliseconds {{ .Values.masterName }} {{ int $crash }}
    sentinel durability {{ .Values.masterName }} {{ .Values.durability }}
    {{- if $fence }}
    sentinel fence-isolated-master {{ .Values.masterName }} {{ $fence }}
    {{- end }}
    {{- if .Values.trustAof }}
    sentinel trust-aof {{ .Values.masterName }} yes
    {{- end }}
    # The servers wait for the sentinels, so the sentinels cannot discover each other through them.
    {{- range include "sentinel.pods" $sentinel | trim | splitList " " }}
    sentinel peer {{ . }}.{{ include "sentinel.domain" $sentinel }} 26379
    {{- end }}
    {{- if (.Values.outside).type }}
    sentinel outside-port 26380
    {{- range $index, $address := .Values.outside.sentinels }}
    sentinel outside-address {{ include "sentinel.name" $sentinel }}-{{ $index }}.{{ include "sentinel.domain" $sentinel }}:26379 {{ $address }}
    {{- end }}
    {{- range $index, $address := .Values.outside.servers }}
    sentinel outside-address {{ include "sentinel.name" $redis }}-{{ $index }}.{{ include "sentinel.domain" $redis }}:6379 {{ $address }}
    {{- end }}
    {{- end }}
    {{- .Values.sentinel.config | default "" | nindent 4 }}
  redis.conf: |
    dir /data
    {{- if .Values.redis.appendonly }}
    appendonly yes
    {{- end }}
    {{- if (.Values.tls).enabled }}
    {{- include "sentinel.tlsLines" (list . 6379) | nindent 4 }}
    # The probe and the exporter connect here, so they work while a certificate is being replaced.
    unixsocket /tools/redis.sock
    {{- end }}
    {{- .Values.redis.config | default "" | nindent 4 }}
  pods: |
    {{- print (include "sentinel.pods" $sentinel) (include "sentinel.pods" $redis) | trim | replace " " "\n" | nindent 4 }}
