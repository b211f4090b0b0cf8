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
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end -}}

{{/* The name of the servers' TLS Secret, or nothing without TLS. */}}
{{- define "berth.tlsSecret" -}}
{{- $tls := .Values.tls -}}
{{- if ne 1 (len (compact (list $tls.secretName $tls.certManager.issuerRef .Values.insecure))) -}}
{{- fail "set exactly one of tls.secretName, tls.certManager.issuerRef and insecure=true; see docs/kubernetes.md" -}}
{{- else if $tls.secretName -}}
{{- $tls.secretName -}}
{{- else if $tls.certManager.issuerRef -}}
{{- include "berth.name" . }}-tls
{{- end -}}
{{- end -}}

{{/*
Fails if tls.secretName is missing or incomplete. Its pods would otherwise hang in ContainerCreating.
helm template sees no cluster, and neither does a first installation with --create-namespace.
*/}}
{{- define "berth.checkSecret" -}}
{{- if and .Values.tls.secretName (lookup "v1" "ServiceAccount" .Release.Namespace "default") -}}
{{- $secret := lookup "v1" "Secret" .Release.Namespace .Values.tls.secretName -}}
{{- if not $secret -}}
{{- fail (printf "tls.secretName: there is no Secret %q in the namespace %q; create it with the keys tls.crt, tls.key and ca.crt, for the hosts %s" .Values.tls.secretName .Release.Namespace (include "berth.certificateHosts" .)) -}}
{{- end -}}
{{- range list "tls.crt" "tls.key" "ca.crt" -}}
{{- if not (get (default dict $secret.data) .) -}}
{{- fail (printf "tls.secretName: the Secret %q has no key %s" $secret.metadata.name .) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The settings whose change restarts the pods. */}}
{{- define "berth.settings" -}}
{{- range list "name" "slot" "data-dir" "advertise" "raft-addr" "grpc-addr" "http-addr" "join" "expect" "bootstrap-expect" "insecure" "tls-cert" "tls-key" "tls-ca" "require-roles" "grant" -}}
{{- if hasKey $.Values.config . -}}
{{- fail (printf "config.%s cannot be set, because the chart sets it; see values.yaml" .) -}}
{{- end -}}
{{- end -}}
data-dir: /var/lib/berth/data
grpc-addr: ":7420"
raft-addr: ":7421"
http-addr: ":7422"
{{- if .Values.insecure }}
insecure: true
{{- else }}
tls-cert: /etc/berth/tls/tls.crt
tls-key: /etc/berth/tls/tls.key
tls-ca: /etc/berth/tls/ca.crt
require-roles: {{ .Values.tls.requireRoles }}
grant: {{ toJson .Values.tls.grants }}
{{- end }}
{{- /* toYaml would write 50000000 as 5e+07. */}}
{{- range $key, $value := .Values.config }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end -}}
