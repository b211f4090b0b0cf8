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
{{- if and .Values.serviceMonitor.enabled (not .Values.serviceMonitor.secretName) }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-metrics
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "berth.labels" . | nindent 4 }}
spec:
  secretName: {{ $name }}-metrics
  commonName: {{ $name }}-metrics
  subject:
    organizationalUnits: ["berth-role:reader"]
  usages: [digital signature, client auth]
  privateKey: {algorithm: ECDSA, size: 256}
  duration: {{ .Values.tls.certManager.duration }}
  issuerRef: {{ toJson .Values.tls.certManager.issuerRef }}
{{- end }}
{{- end }}
