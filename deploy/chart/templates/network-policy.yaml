{{- if (.Values.networkPolicy).enabled }}
{{- $namespace := list (dict "podSelector" dict) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{ include "sentinel.metadata" (list . "ingress") }}
spec:
  podSelector: { matchLabels: {{ include "sentinel.releaseLabels" . }} }
  policyTypes: [Ingress]
  ingress:
    - from: [{ podSelector: { matchLabels: {{ include "sentinel.releaseLabels" . }} } }]
    - from: {{ .Values.networkPolicy.clients | default $namespace | toJson }}
      ports: [{ port: 6379 }, { port: 6380 }, { port: 26379 }, { port: 26380 }]
    - from: {{ .Values.networkPolicy.monitoring | default $namespace | toJson }}
      ports: [{ port: 27379 }, { port: 7379 }, { port: 9121 }]
{{- end }}
