{{- $pod := include "berth.pod" . }}
{{- $strategy := .Values.updateStrategy | default "RollingUpdate" }}
{{- $checksum := print $strategy (fromYaml $pod | toJson) | sha256sum }}
{{- include "berth.checkSecret" . }}
{{- include "berth.checkReadiness" (list . $checksum) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "berth.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "berth.labels" . | nindent 4 }}
  annotations:
    # Tells the next upgrade whether it restarts the pods.
    checksum/pods: {{ quote $checksum }}
    {{- if include "berth.hasFormed" . }}
    berth/formed: "true"
    {{- end }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "berth.name" . }}-headless
  # No pod is ready without a majority, so the pods must not wait for each other to start. Updates
  # still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: {{ $strategy }}
    {{- if eq $strategy "OnDelete" }}
    rollingUpdate: null
    {{- end }}
  # Time for clients to reconnect to a restarted server before the next one stops. Older controllers
  # ignore it with Parallel (kubernetes/kubernetes#119234), and wait only for readiness.
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "berth.selector" . | nindent 6 }}
  template: {{- $pod | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec: {{- include "berth.claim" . | nindent 8 }}
