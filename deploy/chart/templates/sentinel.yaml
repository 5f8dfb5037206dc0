{{- $this := list . "sentinel" }}
{{- $scheme := (.Values.tls).enabled | default false | ternary "HTTPS" "HTTP" }}
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: {{ include "sentinel.name" $this }} }
spec:
  {{- include "sentinel.statefulSet" $this | nindent 2 }}
  template:
    metadata:
      {{- /* Scaling in must not restart the remaining sentinels, which are only just a majority. */}}
      {{- include "sentinel.podMetadata" (append $this (concat (list (omit .Values.sentinel "replicas") .Values.durability) (compact (list .Values.fenceIsolatedMaster .Values.trustAof)))) | nindent 6 }}
    spec:
      {{- $config := dict "name" "config" "configMap" (dict "name" (include "sentinel.name" (list . "config"))) }}
      {{- include "sentinel.pod" (append $this (list $config)) | nindent 6 }}
      containers:
        - name: sentinel
          image: {{ quote .Values.image }}
          command:
            - sh
            - -ec
            - |
              {{- include "sentinel.script" (list . "sentinel.sh") | nindent 14 }}
          ports: [{ name: sentinel, containerPort: 26379 }, { name: admin, containerPort: 27379 }]
          livenessProbe: { httpGet: { path: /healthz, port: 27379, scheme: {{ $scheme }} }, timeoutSeconds: 5 }
          readinessProbe:
            httpGet: { path: /readyz, port: 27379, scheme: {{ $scheme }} }
            initialDelaySeconds: {{ include "sentinel.dnsCacheSeconds" . }}
            periodSeconds: 2
            timeoutSeconds: 2
        {{- $env := dict
          "REDIS_PASSWORD" "redis-password"
          "REDISCLI_AUTH" "sentinel-password" "SENTINEL_PASSWORD_ALTERNATE" "sentinel-password-alternate?"
          "DISCOVERY_PASSWORD" "discovery-password?" "DISCOVERY_PASSWORD_ALTERNATE" "discovery-password-alternate?"
          "SENTINEL_ADMIN_TOKEN" "admin-token" "ADMIN_TOKEN_ALTERNATE" "admin-token-alternate?"
          "OPERATOR_TOKEN" "operator-token" "OPERATOR_TOKEN_ALTERNATE" "operator-token-alternate?"
          "READER_TOKEN" "reader-token?" "READER_TOKEN_ALTERNATE" "reader-token-alternate?" }}
        {{- include "sentinel.container" (list . "sentinel" (list "data" "config") $env) | nindent 8 }}
