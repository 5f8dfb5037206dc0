{{- if .Values.proxy.replicas }}
{{- $this := list . "proxy" }}
{{- $sentinel := list . "sentinel" }}
apiVersion: v1
kind: Service
metadata: { name: {{ include "sentinel.name" (list . "master") }}, labels: {{ include "sentinel.labels" $this }} }
spec:
  selector: {{ include "sentinel.labels" $this }}
  ports: [{ name: redis, port: 6379 }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: {{ include "sentinel.name" $this }} }
spec:
  replicas: {{ .Values.proxy.replicas }}
  selector: { matchLabels: {{ include "sentinel.labels" $this }} }
  # With one proxy on every node, an additional pod could not be scheduled.
  strategy: { rollingUpdate: { maxUnavailable: {{ min 1 (sub .Values.proxy.replicas 1) }} } }
  template:
    metadata:
      labels: {{ include "sentinel.labels" $this }}
    spec:
      {{- include "sentinel.pod" $this | nindent 6 }}
      containers:
        - name: proxy
          image: {{ quote .Values.image }}
          command:
            - sentinel-node
            - proxy
            - {{ quote .Values.masterName }}
            - 0.0.0.0:6379
            - --http=0.0.0.0:7379
            - --max-connections={{ int .Values.proxy.maxConnections }}
            {{- range until (int .Values.sentinel.replicas) }}
            - --sentinel={{ include "sentinel.name" $sentinel }}-{{ . }}.{{ include "sentinel.domain" $sentinel }}:26379
            {{- end }}
            {{- if eq .Values.durability "sync" }}
            - --require-sync
            {{- end }}
          env:
            - { name: SENTINEL_PROXY_PASSWORD, valueFrom: {{ include "sentinel.secret" (list . "redis-password") }} }
            - { name: SENTINEL_PROXY_SENTINEL_PASSWORD, valueFrom: {{ include "sentinel.secret" (list . "sentinel-password") }} }
          ports: [{ name: redis, containerPort: 6379 }, { name: http, containerPort: 7379 }]
          # New connections arrive until every node has removed this pod from the Service.
          lifecycle: { preStop: { exec: { command: [sleep, "5"] } } }
          livenessProbe: { httpGet: { path: /healthz, port: 7379 }, timeoutSeconds: 5 }
          # /readyz fails on all proxies during a failover. They must stay in the Service to hold new connections.
          readinessProbe: { httpGet: { path: /readyz, port: 7379 }, periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 30 }
          resources: {{ toJson .Values.proxy.resources }}
          securityContext: {{ include "sentinel.containerSecurity" . }}
{{- end }}
