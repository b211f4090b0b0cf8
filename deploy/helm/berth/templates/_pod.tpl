{{/*
Where the servers run. Only anti-affinity keeps them apart: a topology spread ignores a drained node,
and then allows two servers on another.
*/}}
{{- define "berth.scheduling" -}}
{{- $selector := dict "matchLabels" (include "berth.selector" . | fromYaml) -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector -}}
{{- $spread := dict "topology.kubernetes.io/zone" .Values.spread.zones -}}
{{- $rule := "requiredDuringSchedulingIgnoredDuringExecution" -}}
{{- if or (eq .Values.spread.nodes "ScheduleAnyway") (include "berth.keepsSharedNodes" .) -}}
{{- $rule = "preferredDuringSchedulingIgnoredDuringExecution" -}}
{{- $term = dict "weight" 100 "podAffinityTerm" $term -}}
{{- $_ := set $spread "kubernetes.io/hostname" .Values.spread.nodes -}}
{{- end -}}
{{- $affinity := deepCopy (default dict .Values.affinity) -}}
{{- $anti := default dict $affinity.podAntiAffinity -}}
{{- $_ := set $anti $rule (append (default list (get $anti $rule)) $term) -}}
affinity: {{ set $affinity "podAntiAffinity" $anti | toJson }}
topologySpreadConstraints:
  {{- range $key, $unsatisfiable := $spread }}
  - topologyKey: {{ $key }}
    maxSkew: 1
    whenUnsatisfiable: {{ $unsatisfiable }}
    nodeTaintsPolicy: Honor
    labelSelector: {{ toJson $selector }}
  {{- end }}
{{- end -}}

{{/* The servers' variables. With the BERTH_ ones, kubectl exec needs no flags, and no ready pod. */}}
{{- define "berth.env" -}}
{{- $defaults := include "berth.tlsVariables" . | fromYaml -}}
{{- $_ := set $defaults "BERTH_SERVER" (printf "$(POD_NAME).%s:7420" (include "berth.domain" .)) -}}
{{- range .Values.env }}{{ $_ := unset $defaults .name }}{{ end -}}
- name: POD_NAME
  valueFrom:
    fieldRef: {fieldPath: metadata.name}
{{- range $name, $value := $defaults }}
- {name: {{ $name }}, value: {{ quote $value }}}
{{- end }}
{{- with .Values.env }}{{ toYaml . | nindent 0 }}{{ end }}
{{- end -}}

{{/* The template of the servers' pods. */}}
{{- define "berth.pod" -}}
{{- $secret := include "berth.tlsSecret" . -}}
{{- $scheme := ternary "HTTP" "HTTPS" .Values.insecure -}}
metadata:
  labels: {{- include "berth.selector" . | nindent 4 }}
    {{- with .Values.podLabels }}{{ toYaml . | nindent 4 }}{{ end }}
  annotations:
    checksum/settings: {{ include "berth.settings" . | sha256sum | quote }}
    {{- with .Values.podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- include "berth.podDefaults" . | nindent 2 }}
  {{- include "berth.scheduling" . | nindent 2 }}
  {{- with .Values.serviceAccountName }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  terminationGracePeriodSeconds: 45
  containers:
    - name: berth
      {{- include "berth.containerDefaults" . | nindent 6 }}
      args:
        - serve
        - --config=/etc/berth/config/berth.yaml
        - --slot=$(POD_NAME)
        - --advertise=$(POD_NAME).{{ include "berth.domain" . }}
      env: {{- include "berth.env" . | nindent 8 }}
      ports:
        - {name: grpc, containerPort: 7420}
        - {name: raft, containerPort: 7421}
        - {name: http, containerPort: 7422}
      # /livez responds before the state is loaded, and does not depend on other servers.
      livenessProbe:
        httpGet: {path: /livez, port: http, scheme: {{ $scheme }}}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: {path: /readyz, port: http, scheme: {{ $scheme }}}
        periodSeconds: 2
        timeoutSeconds: 2
        failureThreshold: 3
      resources: {{ toJson .Values.resources }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/berth}
        - {name: config, mountPath: /etc/berth/config, readOnly: true}
        {{- if $secret }}{{ include "berth.tlsMounts" . | nindent 8 }}{{ end }}
        {{- if .Values.tls.crl }}
        - {name: crl, mountPath: /etc/berth/crl, readOnly: true}
        {{- end }}
        {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 8 }}{{ end }}
  volumes:
    - name: config
      configMap: {name: {{ include "berth.name" . }}}
    {{- if $secret }}{{ include "berth.tlsVolumes" (list . $secret) | nindent 4 }}{{ end }}
    {{- with .Values.tls.crl }}{{ include "berth.crlVolume" . | nindent 4 }}{{ end }}
    {{- with .Values.extraVolumes }}{{ toYaml . | nindent 4 }}{{ end }}
{{- end -}}

{{/* The spec of a server's claim. */}}
{{- define "berth.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.storage.className }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests:
    storage: {{ .Values.storage.size | quote }}
{{- end -}}
