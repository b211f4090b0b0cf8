{{/*
helm upgrade --reuse-values takes its defaults from the installed chart. The templates therefore
tolerate the absence of every value that the first chart lacked, and repeat its default.
*/}}

{{/* The name of the StatefulSet. Kubernetes cannot create its pods if it has over 52 characters. */}}
{{- define "berth.name" -}}
{{- $name := ternary .Release.Name (printf "%s-berth" .Release.Name) (contains "berth" .Release.Name) -}}
{{- if or (gt (len $name) 52) (not (regexMatch "^[a-z][-a-z0-9]*$" $name)) -}}
{{- fail (printf "the release name gives the name %q, which must start with a letter, have no dot and be at most 52 characters long" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* The DNS name of the Service for clients. */}}
{{- define "berth.host" -}}
{{ include "berth.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The DNS domain of the pods. */}}
{{- define "berth.domain" -}}
{{ include "berth.name" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The names in the servers' certificate, separated by commas. */}}
{{- define "berth.certificateHosts" -}}
{{- $name := include "berth.name" . -}}
*.{{ include "berth.domain" . }},{{ include "berth.host" . }},{{ $name }}.{{ .Release.Namespace }}.svc,{{ $name }}.{{ .Release.Namespace }},{{ $name }},localhost
{{- end -}}

{{- define "berth.selector" -}}
app.kubernetes.io/name: berth
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "berth.labels" -}}
{{ include "berth.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimAll "-_." }}
{{- end -}}

{{/* The name of the backup CronJob, which may have 52 characters. */}}
{{- define "berth.backupName" -}}
{{ include "berth.name" . | trunc 45 | trimSuffix "-" }}-backup
{{- end -}}

{{- define "berth.image" -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion | toJson | trimAll "\"" -}}
image: "{{ required "set image.repository to where you pushed the image of make dist" .Values.image.repository }}:{{ required "set image.tag to the version of berth" $tag }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end -}}

{{/* The fields that all pods have. */}}
{{- define "berth.podDefaults" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The fields that all containers have. */}}
{{- define "berth.containerDefaults" -}}
{{ include "berth.image" . }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end -}}

{{/* The fields of a Job's pod. Its labels keep it out of the Services and the disruption budget. */}}
{{- define "berth.jobPod" -}}
metadata:
  labels:
    app.kubernetes.io/name: berth-job
    app.kubernetes.io/instance: {{ .Release.Name | quote }}
spec:
  restartPolicy: Never
  {{- include "berth.podDefaults" . | nindent 2 }}
  {{- with (.Values.affinity).nodeAffinity }}
  affinity: {nodeAffinity: {{ toJson . }}}
  {{- end }}
{{- end -}}
