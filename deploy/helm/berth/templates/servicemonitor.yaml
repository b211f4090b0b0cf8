{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "berth.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "berth.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  # The alerts tell clusters apart by job and namespace.
  jobLabel: berth-cluster
  # Both Services lead to every pod. Selecting both would scrape each server twice.
  selector:
    matchLabels: {{- include "berth.selector" . | nindent 6 }}
      app.kubernetes.io/component: headless
  endpoints:
    - port: http
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval }}
      {{- if not .Values.insecure }}
      {{- $issued := ternary "" (printf "%s-metrics" (include "berth.name" .)) (empty .Values.tls.certManager.issuerRef) }}
      {{- $secret := default $issued .Values.serviceMonitor.secretName | required "set serviceMonitor.secretName to a Secret with a certificate for the role metrics: /metrics needs one" | quote }}
      scheme: https
      tlsConfig:
        serverName: {{ include "berth.host" . }}
        ca:
          {{- with .Values.tls.caBundle }}
          {{ ternary "secret" "configMap" (empty .configMapName) }}: {name: {{ or .configMapName .secretName | quote }}, key: {{ .key | default "ca.crt" | quote }}}
          {{- else }}
          secret: {name: {{ $secret }}, key: ca.crt}
          {{- end }}
        cert:
          secret: {name: {{ $secret }}, key: tls.crt}
        keySecret: {name: {{ $secret }}, key: tls.key}
      {{- end }}
{{- end }}
