{{- $outside := .Values.outside | default dict }}
{{- if $outside.type }}
{{- range $component, $list := dict "sentinel" "sentinels" "redis" "servers" }}
{{- $this := list $ $component }}
{{- $addresses := get $outside $list | default list }}
{{- if lt (len $addresses) (int (index $.Values $component).replicas) }}
{{- fail (printf "outside.%s needs one host:port for each of the %s.replicas pods" $list $component) }}
{{- end }}
{{- range $index, $address := $addresses }}
{{- $pod := printf "%s-%d" (include "sentinel.name" $this) $index }}
{{- $port := splitList ":" $address | last }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}-outside
  labels: {{ include "sentinel.objectLabels" $this }}
  annotations: {{ $outside.annotations | default dict | toJson | replace "{host}" (trimSuffix (print ":" $port) $address) }}
spec:
  {{- include "sentinel.exposure" $outside | nindent 2 }}
  # The sentinels decide which server a client uses, and may name one that is not ready yet.
  publishNotReadyAddresses: true
  selector: {{ set (include "sentinel.labels" $this | fromJson) "statefulset.kubernetes.io/pod-name" $pod | toJson }}
  ports:
    - name: outside
      port: {{ $port }}
      targetPort: {{ eq $component "sentinel" | ternary 26380 6379 }}
      {{- if eq $outside.type "NodePort" }}
      nodePort: {{ $port }}
      {{- end }}
{{- end }}
{{- end }}
{{- end }}
