{{- $name := include "sentinel.name" (list . "monitoring") }}
{{- with (.Values.monitoring).serviceMonitor }}
{{- if .enabled }}
{{- $interval := .interval | default "15s" }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: { name: {{ $name }}, labels: {{ merge dict (.labels | default dict) ($.Values.commonLabels | default dict) | toJson }} }
spec:
  selector: { matchLabels: {{ include "sentinel.releaseLabels" $ }} }
  endpoints:
    - port: admin
      interval: {{ $interval }}
      authorization: { credentials: { name: {{ include "sentinel.secretName" $ }}, key: {{ include "sentinel.secretKey" (list $ "reader-token") | quote }} } }
      {{- if ($.Values.tls).enabled }}
      scheme: https
      tlsConfig:
        ca: { secret: { name: {{ $.Values.tls.existingSecret }}, key: ca.crt } }
        serverName: {{ include "sentinel.domain" (list $ "sentinel") }}
      {{- end }}
    - { port: http, interval: {{ $interval }} }
    - { port: metrics, interval: {{ $interval }} }
{{- end }}
{{- end }}

{{- with (.Values.monitoring).rules }}
{{- if .enabled }}
{{- $rules := $.Files.Get "files/alerts.yml" | fromYaml }}
{{- /* Each release's rules select only its own series. A ServiceMonitor names each job after its Service. */}}
{{- $own := printf `namespace=%q,job=~"%s(sentinel|proxy)"` $.Release.Namespace (include "sentinel.name" (list $ "")) }}
{{- range (first $rules.groups).rules }}
{{- $expr := regexReplaceAll `(sentinel_[a-z_]+)(\{([^}]*)\})?` .expr (printf "${1}{%s,${3}}" $own) }}
{{- $_ := set . "expr" (replace ",}" "}" $expr) }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: { name: {{ $name }}, labels: {{ merge dict (.labels | default dict) ($.Values.commonLabels | default dict) | toJson }} }
spec:
  {{- toYaml $rules | nindent 2 }}
{{- end }}
{{- end }}
