{{- if .Values.proxy.replicas }}
{{- $this := list . "proxy" }}
{{- $sentinel := list . "sentinel" }}
{{- range $name, $service := dict "master" .Values.proxy.service "replicas" .Values.proxy.replicaService }}
{{- $service = $service | default dict }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "sentinel.name" (list $ $name) }}
  labels: {{ include "sentinel.objectLabels" $this }}
  annotations: {{ $service.annotations | default dict | toJson }}
spec:
  {{- include "sentinel.exposure" $service | nindent 2 }}
  selector: {{ include "sentinel.labels" $this }}
  ports: [{ name: redis, port: 6379{{ if eq $name "replicas" }}, targetPort: 6380{{ end }}{{ with $service.nodePort }}, nodePort: {{ int . }}{{ end }} }]
---
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata: {{ include "sentinel.metadata" $this }}
spec:
  replicas: {{ .Values.proxy.replicas }}
  selector: { matchLabels: {{ include "sentinel.labels" $this }} }
  # With one proxy on every node, an additional pod could not be scheduled.
  strategy: { rollingUpdate: { maxUnavailable: {{ min 1 (sub .Values.proxy.replicas 1) }} } }
  template:
    metadata:
      {{- include "sentinel.podMetadata" (append $this "") | nindent 6 }}
    spec:
      {{- include "sentinel.pod" (append $this list) | nindent 6 }}
      containers:
        - name: proxy
          image: {{ include "sentinel.image" (list . .Values.image) }}
          command:
            - sentinel-node
            - proxy
            - {{ quote .Values.masterName }}
            - 0.0.0.0:6379
            - --replica-listen=0.0.0.0:6380
            - --replica-max-lag={{ int64 (.Values.proxy.replicaMaxLagBytes | default 1048576) }}
            - --http=0.0.0.0:7379
            - --max-connections={{ int .Values.proxy.maxConnections }}
            {{- range include "sentinel.pods" $sentinel | trim | splitList " " }}
            - --sentinel={{ . }}.{{ include "sentinel.domain" $sentinel }}:26379
            {{- end }}
            {{- with .Values.auth.directory }}
            - --password-file={{ . }}/redis-password
            - --sentinel-password-file={{ . }}/sentinel-password
            {{- end }}
            {{- if eq .Values.durability "sync" }}
            - --require-sync
            {{- end }}
            {{- if (.Values.tls).enabled }}
            - --tls-clients
            - --tls-servers
            - --tls-sentinels
            - --tls-cert-file=/tls/tls.crt
            - --tls-key-file=/tls/tls.key
            - --tls-ca-cert-file=/tls/ca.crt
            {{- if .Values.tls.authClients }}
            - --tls-auth-clients
            {{- end }}
            {{- end }}
          ports: [{ name: redis, containerPort: 6379 }, { name: replicas, containerPort: 6380 }, { name: http, containerPort: 7379 }]
          # New connections arrive until every node has removed this pod from the Service.
          lifecycle: { preStop: { exec: { command: [sleep, "5"] } } }
          livenessProbe:
            httpGet: { path: /healthz, port: 7379 }
            {{- include "sentinel.probe" (list .Values.proxy.livenessProbe (dict "timeoutSeconds" 5)) | nindent 12 }}
          # /readyz fails on all proxies during a failover. They must stay in the Service to hold new connections.
          readinessProbe:
            httpGet: { path: /readyz, port: 7379 }
            {{- include "sentinel.probe" (list .Values.proxy.readinessProbe (dict "periodSeconds" 2 "timeoutSeconds" 2 "failureThreshold" 30)) | nindent 12 }}
        {{- include "sentinel.container" (list . "proxy" list) | nindent 8 }}
{{- end }}
