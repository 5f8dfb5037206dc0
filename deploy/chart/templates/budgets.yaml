{{- range list "sentinel" "redis" "proxy" }}
{{- if (index $.Values .).replicas }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{ include "sentinel.metadata" (list $ .) }}
spec:
  maxUnavailable: 1
  selector: { matchLabels: {{ include "sentinel.labels" (list $ .) }} }
{{- end }}
{{- end }}
