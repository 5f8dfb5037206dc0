{{- if gt (int .Values.sentinel.quorum) (int .Values.sentinel.replicas) }}
{{- fail "sentinel.quorum exceeds sentinel.replicas, so no failover could start: lower the quorum" }}
{{- end }}
{{- if and (eq .Values.durability "sync") (lt (int .Values.redis.replicas) 3) }}
{{- fail "durability sync needs three servers: raise redis.replicas" }}
{{- end }}
{{- $sentinel := list . "sentinel" }}
{{- $redis := list . "redis" }}
apiVersion: v1
kind: ConfigMap
metadata: { name: {{ include "sentinel.name" (list . "config") }} }
data:
  sentinel.conf: |
    dir /data
    admin-bind 0.0.0.0
    sentinel resolve-hostnames yes
    sentinel announce-hostnames yes
    sentinel monitor {{ .Values.masterName }} {{ include "sentinel.name" $redis }}-0.{{ include "sentinel.domain" $redis }} 6379 {{ .Values.sentinel.quorum }}
    sentinel down-after-milliseconds {{ .Values.masterName }} {{ int .Values.sentinel.downAfterMilliseconds }}
    sentinel durability {{ .Values.masterName }} {{ .Values.durability }}
    # The servers wait for the sentinels, so the sentinels cannot discover each other through them.
    {{- range until (int .Values.sentinel.replicas) }}
    sentinel peer {{ include "sentinel.name" $sentinel }}-{{ . }}.{{ include "sentinel.domain" $sentinel }} 26379
    {{- end }}
    {{- .Values.sentinel.config | nindent 4 }}
  redis.conf: |
    dir /data
    {{- .Values.redis.config | nindent 4 }}
