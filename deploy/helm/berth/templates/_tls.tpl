{{/* The name of the servers' TLS Secret, or nothing without TLS. */}}
{{- define "berth.tlsSecret" -}}
{{- $tls := .Values.tls -}}
{{- if ne 1 (len (compact (list $tls.secretName $tls.certManager.issuerRef .Values.insecure))) -}}
{{- fail "set exactly one of tls.secretName, tls.certManager.issuerRef and insecure=true; see docs/kubernetes.md" -}}
{{- else if and .Values.insecure (or $tls.caBundle $tls.crl) -}}
{{- fail "tls.caBundle and tls.crl need TLS, but insecure is true" -}}
{{- else if eq (toString $tls.requireRoles) "false" -}}
{{- fail "tls.requireRoles is false, but roles are always required: issue each certificate that has no role again, or give it a role with tls.grants; then remove this value" -}}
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

{{/* Fails unless a value names one ConfigMap or Secret. It takes: value's name, value. */}}
{{- define "berth.checkFileSource" -}}
{{- $source := index . 1 -}}
{{- if eq (empty $source.configMapName) (empty $source.secretName) -}}
{{- fail (printf "%s: set exactly one of configMapName and secretName" (index . 0)) -}}
{{- end -}}
{{- end -}}

{{/* The volume of tls.crl. It takes that value. */}}
{{- define "berth.crlVolume" -}}
{{- include "berth.checkFileSource" (list "tls.crl" .) -}}
- name: crl
  {{- if .configMapName }}
  configMap:
    name: {{ quote .configMapName }}
  {{- else }}
  secret:
    secretName: {{ quote .secretName }}
  {{- end }}
    items:
      - {key: {{ .key | default "ca.crl" | quote }}, path: ca.crl}
{{- end -}}

{{/*
The volumes of a certificate and the trusted CAs. It takes: context, Secret.

The Secret's ca.crl goes beside the CAs, where a server finds it. Only a projected volume can have one
optional key among required ones.
*/}}
{{- define "berth.tlsVolumes" -}}
{{- $root := index . 0 -}}
{{- $secret := index . 1 | quote -}}
- name: tls
  projected:
    {{- if ($root.Values.podSecurityContext).fsGroup }}
    # 0440. Without fsGroup, only root could then read the key.
    defaultMode: 288
    {{- end }}
    sources:
      # With the keys listed, the pod's events name one that is missing.
      - secret:
          name: {{ $secret }}
          items:
            {{- range include "berth.tlsKeys" $root | splitList "," }}
            - {key: {{ . }}, path: {{ . }}}
            {{- end }}
{{- with $root.Values.tls.caBundle }}
{{- include "berth.checkFileSource" (list "tls.caBundle" .) }}
- name: ca
  projected:
    sources:
      - {{ ternary "secret" "configMap" (empty .configMapName) }}:
          name: {{ or .configMapName .secretName | quote }}
          items:
            - {key: {{ .key | default "ca.crt" | quote }}, path: ca.crt}
{{- end }}
      {{- /* This continues the last volume, which has the CAs. */}}
      - secret: {name: {{ $secret }}, optional: true, items: [{key: ca.crl, path: ca.crl}]}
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
