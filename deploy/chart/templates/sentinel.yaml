{{- $this := list . "sentinel" }}
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: {{ include "sentinel.name" $this }} }
spec:
  {{- include "sentinel.statefulSet" $this | nindent 2 }}
  template:
    metadata:
      labels: {{ include "sentinel.labels" $this }}
      annotations: { checksum/config: {{ list .Values.sentinel .Values.durability | toJson | sha256sum | quote }} }
    spec:
      {{- include "sentinel.pod" $this | nindent 6 }}
      containers:
        - name: sentinel
          image: {{ quote .Values.image }}
          command:
            - sh
            - -ec
            - |
              {{ include "sentinel.quote" . }}
              exec sentinel-node /config/sentinel.conf - <<END
              sentinel announce-ip $HOSTNAME.{{ include "sentinel.domain" $this }}
              sentinel auth-pass {{ .Values.masterName }} $(quote "$REDIS_PASSWORD")
              requirepass $(quote "$REDISCLI_AUTH")
              admin-token $(quote "$SENTINEL_ADMIN_TOKEN")
              admin-access operator redis-pods $(printf %s "$OPERATOR_TOKEN" | sha256sum | cut -c1-64)
              END
          env:
            - { name: REDIS_PASSWORD, valueFrom: {{ include "sentinel.secret" (list . "redis-password") }} }
            - { name: REDISCLI_AUTH, valueFrom: {{ include "sentinel.secret" (list . "sentinel-password") }} }
            - { name: SENTINEL_ADMIN_TOKEN, valueFrom: {{ include "sentinel.secret" (list . "admin-token") }} }
            - { name: OPERATOR_TOKEN, valueFrom: {{ include "sentinel.secret" (list . "operator-token") }} }
          ports: [{ name: sentinel, containerPort: 26379 }, { name: admin, containerPort: 27379 }]
          livenessProbe: { httpGet: { path: /healthz, port: 27379 }, timeoutSeconds: 5 }
          readinessProbe: { httpGet: { path: /readyz, port: 27379 }, periodSeconds: 2, timeoutSeconds: 2 }
          resources: {{ toJson .Values.sentinel.resources }}
          securityContext: {{ include "sentinel.containerSecurity" . }}
          volumeMounts: [{ name: data, mountPath: /data }, { name: config, mountPath: /config }]
      volumes:
        - { name: config, configMap: { name: {{ include "sentinel.name" (list . "config") }} } }
