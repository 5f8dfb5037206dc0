{{- $this := list . "redis" }}
{{- $host := printf "$HOSTNAME.%s" (include "sentinel.domain" $this) }}
{{- $admin := printf "%s:27379" (include "sentinel.domain" (list . "sentinel")) }}
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: {{ include "sentinel.name" $this }} }
spec:
  {{- include "sentinel.statefulSet" $this | nindent 2 }}
  template:
    metadata:
      labels: {{ include "sentinel.labels" $this }}
      annotations: { checksum/config: {{ sha256sum .Values.redis.config | quote }} }
    spec:
      {{- include "sentinel.pod" $this | nindent 6 }}
      terminationGracePeriodSeconds: {{ add .Values.redis.drainSeconds 60 }}
      initContainers:
        - name: tools
          image: {{ quote .Values.image }}
          command: [install, /usr/local/bin/sentinel-node, /tools/]
          resources: {{ toJson .Values.sentinel.resources }}
          securityContext: {{ include "sentinel.containerSecurity" . }}
          volumeMounts: [{ name: tools, mountPath: /tools }]
      containers:
        - name: redis
          image: {{ quote .Values.redis.image }}
          # boot-role runs here because init containers do not run again when a container restarts.
          command:
            - sh
            - -ec
            - |
              {{ include "sentinel.quote" . }}
              role=$(/tools/sentinel-node boot-role "{{ $host }}:6379" --master {{ .Values.masterName }} --wait --dir /data --admin {{ $admin }})
              cat /config/redis.conf - >/tools/redis.conf <<END

              requirepass $(quote "$REDISCLI_AUTH")
              masterauth $(quote "$REDISCLI_AUTH")
              replica-announce-ip {{ $host }}
              END
              exec redis-server /tools/redis.conf --$role
          env:
            - { name: REDISCLI_AUTH, valueFrom: {{ include "sentinel.secret" (list . "redis-password") }} }
            - { name: SENTINEL_ADMIN_TOKEN, valueFrom: {{ include "sentinel.secret" (list . "operator-token") }} }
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
                      /tools/sentinel-node drain "{{ $host }}:6379" --timeout {{ int .Values.redis.drainSeconds }} --admin {{ $admin }}
                      case $? in 0 | 3) exit 0 ;; 2) break ;; esac
                      sleep 1
                    done
                    exit 1
          # There is no liveness probe: the sentinels replace a hung master, and killing it could lose data.
          readinessProbe:
            exec: { command: [sh, -c, 'redis-cli INFO replication | grep -qE "^(role:master|master_link_status:up)"'] }
            periodSeconds: 2
            timeoutSeconds: 2
          resources: {{ toJson .Values.redis.resources }}
          securityContext: {{ include "sentinel.containerSecurity" . }}
          volumeMounts: [{ name: data, mountPath: /data }, { name: config, mountPath: /config }, { name: tools, mountPath: /tools }]
      volumes:
        - { name: config, configMap: { name: {{ include "sentinel.name" (list . "config") }} } }
        - { name: tools, emptyDir: {} }
