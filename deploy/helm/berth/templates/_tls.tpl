{{/* The name of the servers' TLS Secret, or nothing without TLS. */}}
{{- define "berth.tlsSecret" -}}
{{- $tls := .Values.tls -}}
{{- if ne 1 (len (compact (list $tls.secretName $tls.certManager.issuerRef .Values.insecure))) -}}
{{- fail "set exactly one of tls.secretName, tls.certManager.issuerRef and insecure=true; see docs/kubernetes.md" -}}
{{- else if and .Values.insecure (or $tls.caBundle $tls.crl) -}}
{{- fail "tls.caBundle and tls.crl need TLS, but insecure is true" -}}
{{- else if $tls.secretName -}}
{{- $tls.secretName -}}
{{- else if $tls.certManager.issuerRef -}}
{{- include "berth.name" . }}-tls
{{- end -}}
{{- end -}}

{{/* The keys that a TLS Secret must have, separated by commas. */}}
{{- define "berth.tlsKeys" -}}
tls.crt,tls.key{{ if not .Values.tls.caBundle }},ca.crt{{ end }}
{{- end -}}

{{/* The path of the trusted CAs in a container. */}}
{{- define "berth.caPath" -}}
/etc/berth/{{ ternary "tls" "ca" (empty .Values.tls.caBundle) }}/ca.crt
{{- end -}}

{{/* A volume with one file of a ConfigMap or Secret. It takes: volume name, value's name, file name, value. */}}
{{- define "berth.fileVolume" -}}
{{- $file := index . 2 -}}
{{- $source := index . 3 -}}
{{- if eq (empty $source.configMapName) (empty $source.secretName) -}}
{{- fail (printf "%s: set exactly one of configMapName and secretName" (index . 1)) -}}
{{- end -}}
- name: {{ index . 0 }}
  {{- if $source.configMapName }}
  configMap:
    name: {{ quote $source.configMapName }}
  {{- else }}
  secret:
    secretName: {{ quote $source.secretName }}
  {{- end }}
    items:
      - {key: {{ $source.key | default $file | quote }}, path: {{ $file }}}
{{- end -}}

{{/* The volumes of a certificate and the trusted CAs. It takes: context, Secret. */}}
{{- define "berth.tlsVolumes" -}}
{{- $root := index . 0 -}}
- name: tls
  secret:
    secretName: {{ index . 1 | quote }}
    {{- if ($root.Values.podSecurityContext).fsGroup }}
    # 0440. Without fsGroup, only root could then read the key.
    defaultMode: 288
    {{- end }}
    # With the keys listed, the pod's events name one that is missing.
    items:
      {{- range include "berth.tlsKeys" $root | splitList "," }}
      - {key: {{ . }}, path: {{ . }}}
      {{- end }}
{{- with $root.Values.tls.caBundle }}
{{ include "berth.fileVolume" (list "ca" "tls.caBundle" "ca.crt" .) }}
{{- end }}
{{- end -}}

{{/* Their mounts. They are whole directories, because Kubernetes never updates a subPath. */}}
{{- define "berth.tlsMounts" -}}
- {name: tls, mountPath: /etc/berth/tls, readOnly: true}
{{- if .Values.tls.caBundle }}
- {name: ca, mountPath: /etc/berth/ca, readOnly: true}
{{- end }}
{{- end -}}

{{/* The variables that give the command line those files, as a YAML map. */}}
{{- define "berth.tlsVariables" -}}
{{- if not .Values.insecure -}}
BERTH_TLS_CERT: /etc/berth/tls/tls.crt
BERTH_TLS_KEY: /etc/berth/tls/tls.key
BERTH_TLS_CA: {{ include "berth.caPath" . }}
{{- end -}}
{{- end -}}
