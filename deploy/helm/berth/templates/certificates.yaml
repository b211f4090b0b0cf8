{{- if .Values.tls.certManager.issuerRef }}
{{- $name := include "berth.name" . }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "berth.labels" . | nindent 4 }}
spec:
  secretName: {{ include "berth.tlsSecret" . }}
  commonName: {{ $name }}
  dnsNames: {{ include "berth.certificateHosts" . | splitList "," | toJson }}
  subject:
    organizationalUnits: ["berth-role:server"]
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256}
  duration: {{ .Values.tls.certManager.duration }}
  issuerRef: {{ toJson .Values.tls.certManager.issuerRef }}
{{- $clients := dict }}
{{- if and .Values.serviceMonitor.enabled (not .Values.serviceMonitor.secretName) }}
{{- $_ := set $clients (printf "%s-metrics" $name) "metrics" }}
{{- end }}
{{- if and (.Values.backup).enabled (not .Values.backup.secretName) }}
{{- $_ := set $clients (include "berth.backupName" .) "backup" }}
{{- end }}
{{- range $client, $role := $clients }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $client }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "berth.labels" $ | nindent 4 }}
spec:
  secretName: {{ $client }}
  commonName: {{ $client }}
  subject:
    organizationalUnits: ["berth-role:{{ $role }}"]
  usages: [digital signature, client auth]
  privateKey: {algorithm: ECDSA, size: 256}
  duration: {{ $.Values.tls.certManager.duration }}
  issuerRef: {{ toJson $.Values.tls.certManager.issuerRef }}
{{- end }}
{{- end }}
