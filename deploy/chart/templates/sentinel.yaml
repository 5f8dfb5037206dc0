{{- $this := list . "sentinel" }}
{{- $scheme := (.Values.tls).enabled | default false | ternary "HTTPS" "HTTP" }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{ include "sentinel.metadata" $this }}
spec:
  {{- include "sentinel.statefulSet" $this | nindent 2 }}
  template:
    metadata:
      {{- /* Scaling in must not restart the remaining sentinels, which are only just a majority. */}}
      {{- include "sentinel.podMetadata" (append $this (concat (list (omit .Values.sentinel "replicas") .Values.durability) (compact (list .Values.fenceIsolatedMaster .Values.trustAof (.Values.outside).type (.Values.outside).sentinels (.Values.outside).servers)))) | nindent 6 }}
    spec:
      {{- $config := dict "name" "config" "configMap" (dict "name" (include "sentinel.name" (list . "config"))) }}
      {{- include "sentinel.pod" (append $this (list $config)) | nindent 6 }}
      containers:
        - name: sentinel
          image: {{ include "sentinel.image" (list . .Values.image) }}
          command:
            - sh
            - -ec
            - |
              {{- include "sentinel.script" (list . "sentinel" "sentinel.sh") | nindent 14 }}
          ports: [{ name: sentinel, containerPort: 26379 }, { name: admin, containerPort: 27379 }]
          livenessProbe:
            httpGet: { path: /healthz, port: 27379, scheme: {{ $scheme }} }
            {{- include "sentinel.probe" (list .Values.sentinel.livenessProbe (dict "timeoutSeconds" 5)) | nindent 12 }}
          readinessProbe:
            httpGet: { path: /readyz, port: 27379, scheme: {{ $scheme }} }
            {{- include "sentinel.probe" (list .Values.sentinel.readinessProbe (dict "initialDelaySeconds" (include "sentinel.dnsCacheSeconds" . | int) "periodSeconds" 2 "timeoutSeconds" 2)) | nindent 12 }}
        {{- include "sentinel.container" (list . "sentinel" (list "data" "config")) | nindent 8 }}
