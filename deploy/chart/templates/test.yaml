{{- $this := list . "test" }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "sentinel.name" $this }}
  labels: {{ merge (include "sentinel.objectLabels" $this | fromJson) (.Values.podLabels | default dict) | toJson }}
  annotations: { helm.sh/hook: test, helm.sh/hook-delete-policy: before-hook-creation }
spec:
  restartPolicy: Never
  {{- include "sentinel.pod" (append $this list) | nindent 2 }}
  containers:
    - name: test
      image: {{ include "sentinel.image" (list . .Values.image) }}
      command:
        - sh
        - -ec
        - |
          {{- include "sentinel.script" (list . "test" "test.sh") | nindent 10 }}
        - test
        {{- if .Values.proxy.replicas }}
        - {{ include "sentinel.domain" (list . "master") }}
        - {{ include "sentinel.domain" (list . "replicas") }}
        {{- end }}
    {{- include "sentinel.container" (list . "test" list) | nindent 4 }}
