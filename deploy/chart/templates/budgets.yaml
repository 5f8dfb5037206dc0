{{- range list "sentinel" "redis" "proxy" }}
{{- if (index $.Values .).replicas }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: {{ include "sentinel.name" (list $ .) }} }
spec:
  maxUnavailable: 1
  selector: { matchLabels: {{ include "sentinel.labels" (list $ .) }} }
{{- end }}
{{- end }}
