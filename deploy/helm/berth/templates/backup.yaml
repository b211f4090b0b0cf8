{{- if (.Values.backup).enabled }}
{{- $backup := .Values.backup }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "berth.backupName" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "berth.labels" . | nindent 4 }}
spec:
  schedule: {{ $backup.schedule | default "0 * * * *" | quote }}
  suspend: {{ eq (int .Values.replicas) 0 }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      # A Job that hangs would prevent all later ones.
      activeDeadlineSeconds: 1800
      template:
        {{- include "berth.jobPod" . | nindent 8 }}
          containers:
            - name: backup
              {{- include "berth.containerDefaults" . | nindent 14 }}
              # Only user 65532 may enter the image's default.
              workingDir: /
              args:
                - snapshot
                - save
                - /backups/{{ include "berth.name" . }}
                - --keep={{ $backup.keep | default 48 | int }}
                - --server={{ include "berth.host" . }}:7420
                - --timeout=1m
              resources: {{ $backup.resources | default .Values.resources | toJson }}
              {{- with include "berth.tlsVariables" . | fromYaml }}
              env:
                {{- range $name, $value := . }}
                - {name: {{ $name }}, value: {{ quote $value }}}
                {{- end }}
              {{- end }}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                {{- if not .Values.insecure }}{{ include "berth.tlsMounts" . | nindent 16 }}{{ end }}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: {{ required "set backup.claimName to an existing PersistentVolumeClaim" $backup.claimName | quote }}}
            {{- if not .Values.insecure }}
            {{- $issued := ternary "" (include "berth.backupName" .) (empty .Values.tls.certManager.issuerRef) }}
            {{- $secret := default $issued $backup.secretName | required "set backup.secretName to a Secret with a certificate for the role backup" }}
            {{- include "berth.tlsVolumes" (list . $secret) | nindent 12 }}
            {{- end }}
{{- end }}
