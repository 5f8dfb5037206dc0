{{- $services := dict "sentinel" (dict "sentinel" 26379 "admin" 27379) "redis" (dict "redis" 6379) }}
{{- if ((.Values.monitoring).exporter).enabled }}{{ $_ := set $services.redis "metrics" 9121 }}{{ end }}
{{- if .Values.proxy.replicas }}{{ $_ := set $services "proxy" (dict "http" 7379) }}{{ end }}
{{- range $component, $ports := $services }}
{{- $this := list $ $component }}
---
apiVersion: v1
kind: Service
metadata: {{ include "sentinel.metadata" $this }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "sentinel.labels" $this }}
  ports:
    {{- range $name, $port := $ports }}
    - { name: {{ $name }}, port: {{ $port }} }
    {{- end }}
{{- end }}
