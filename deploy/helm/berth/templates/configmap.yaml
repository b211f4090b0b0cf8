apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "berth.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "berth.labels" . | nindent 4 }}
data:
  # A running server needs neither a new join nor a new expect, so scaling restarts no pod.
  # expect is the number of all pods: a new cluster cannot form while any of them has the old one.
  berth.yaml: |
    {{- include "berth.settings" . | nindent 4 }}
    {{- if include "berth.mayBootstrap" . }}
    expect: {{ .Values.replicas }}
    {{- end }}
    join:
    {{- range until (int (max 1 .Values.replicas)) }}
      - {{ include "berth.name" $ }}-{{ . }}.{{ include "berth.domain" $ }}:7421
    {{- end }}
