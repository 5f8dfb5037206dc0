{{- $this := list . "redis" }}
{{- $isTls := (.Values.tls).enabled }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{ include "sentinel.metadata" $this }}
spec:
  {{- include "sentinel.statefulSet" $this | nindent 2 }}
  template:
    metadata:
      {{- include "sentinel.podMetadata" (append $this (pick .Values.redis "config" "appendonly")) | nindent 6 }}
    spec:
      {{- $config := dict "name" "config" "configMap" (dict "name" (include "sentinel.name" (list . "config"))) }}
      {{- include "sentinel.pod" (append $this (list $config (dict "name" "tools" "emptyDir" dict))) | nindent 6 }}
      terminationGracePeriodSeconds: {{ add .Values.redis.drainSeconds 60 }}
      containers:
        - name: redis
          image: {{ include "sentinel.image" (list . .Values.redis.image) }}
          # boot-role runs here because init containers do not run again when a container restarts.
          command:
            - sh
            - -ec
            - |
              {{- include "sentinel.script" (list . "redis" "redis.sh") | nindent 14 }}
          ports: [{ name: redis, containerPort: 6379 }]
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - |
                    # Status 1 is retried: an upgrade restarts the sentinels at the same time.
                    for attempt in $(seq 10); do
                      /tools/sentinel-node drain "$HOSTNAME.{{ include "sentinel.domain" $this }}:6379" --timeout {{ int .Values.redis.drainSeconds }} --admin {{ include "sentinel.adminAddress" . }}
                      case $? in 0 | 3) exit 0 ;; 2) break ;; esac
                      sleep 1
                    done
                    exit 1
          # There is no liveness probe: the sentinels replace a hung master, and killing it could lose data.
          readinessProbe:
            exec:
              command:
                - sh
                - -c
                - |
                  {{- with .Values.auth.directory }}
                  export REDISCLI_AUTH="$(head -n 1 {{ . }}/redis-password | tr -d '\r')"
                  {{- end }}
                  {{- if $isTls }}
                  # Redis does not reload a renewed certificate by itself.
                  files=$(cat /tls/tls.crt /tls/tls.key /tls/ca.crt | cksum)
                  if [ "$files" != "$(cat /tools/loaded 2>/dev/null)" ]; then
                    redis-cli -e -s /tools/redis.sock CONFIG SET tls-cert-file /tls/tls.crt && echo "$files" >/tools/loaded
                  fi
                  {{- end }}
                  redis-cli{{ if $isTls }} -s /tools/redis.sock{{ end }} INFO replication | grep -qE "^(role:master|master_link_status:up)"
            {{- include "sentinel.probe" (list .Values.redis.readinessProbe (dict "initialDelaySeconds" (include "sentinel.dnsCacheSeconds" . | int) "periodSeconds" 2 "timeoutSeconds" 2)) | nindent 12 }}
        {{- include "sentinel.container" (list . "redis" (list "data" "config" "tools")) | nindent 8 }}
        {{- with (.Values.monitoring).exporter }}
        {{- if .enabled }}
        - name: exporter
          image: {{ include "sentinel.image" (list $ (required "set monitoring.exporter.image" .image)) }}
          ports: [{ name: metrics, containerPort: 9121 }]
          env:
            - { name: REDIS_ADDR, value: "{{ if $isTls }}unix:///tools/redis.sock{{ else }}redis://127.0.0.1:6379{{ end }}" }
            - { name: REDIS_PASSWORD, valueFrom: { secretKeyRef: { name: {{ include "sentinel.secretName" $ }}, key: {{ include "sentinel.secretKey" (list $ "redis-password") | quote }} } } }
          resources: {{ toJson .resources }}
          volumeMounts: [{ name: tools, mountPath: /tools }]
          {{- include "sentinel.anyContainer" $ | nindent 10 }}
        {{- end }}
        {{- end }}
