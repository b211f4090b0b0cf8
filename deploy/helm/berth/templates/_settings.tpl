{{/* The flags of berth serve that the chart sets. */}}
{{- define "berth.reservedKeys" -}}
name slot data-dir advertise raft-addr grpc-addr http-addr join expect bootstrap-expect insecure
tls-cert tls-key tls-ca tls-crl require-roles grant
{{- end -}}

{{/* The flags of berth serve that config may set. */}}
{{- define "berth.configKeys" -}}
activation-timeout allowed-hosts development history-mib join-cluster log-format log-level max-alarms max-backup-age max-connections
max-placements member-ttl otlp-endpoint output pprof read-lease read-leases snapshot-entries timing until-eof
{{- end -}}

{{/* Fails if config has a key that would keep the servers from starting. */}}
{{- define "berth.checkConfig" -}}
{{- $reserved := regexSplit "\\s+" (include "berth.reservedKeys" .) -1 -}}
{{- $known := regexSplit "\\s+" (include "berth.configKeys" .) -1 -}}
{{- range $key, $_ := .Values.config -}}
{{- if has $key $reserved -}}
{{- fail (printf "config.%s cannot be set, because the chart sets it; see values.yaml" $key) -}}
{{- else if not (has $key $known) -}}
{{- $hint := "the keys are the flags in berth serve --help, without --" -}}
{{- range $known -}}
{{- if eq (replace "-" "" .) (regexReplaceAll "[^a-z]" (lower $key) "") -}}
{{- $hint = printf "did you mean %s?" . -}}
{{- end -}}
{{- end -}}
{{- fail (printf "config.%s is unknown; %s" $key $hint) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The number of placements that fit in a memory limit. It interpolates the table in docs/operations.md#memory. */}}
{{- define "berth.placementsFor" -}}
{{- $number := regexFind "^[+]?[0-9.]+([eE][-+]?[0-9]+)?" (toString .) -}}
{{- $units := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- $unit := get $units (trimPrefix $number (toString .)) -}}
{{- if not (and $number $unit) -}}
{{- fail (printf "resources.limits.memory: %v is not a quantity such as 1Gi" .) -}}
{{- end -}}
{{- $mib := divf (mulf $number $unit) 1048576 | int64 -}}
{{- if ge $mib 1024 -}}
{{- div (mul (sub $mib 1024) 12000000) 2048 | add 3000000 | min 50000000 -}}
{{- else if ge $mib 512 -}}
{{- div (mul (sub $mib 512) 2500000) 512 | add 500000 -}}
{{- else -}}
{{- div (mul $mib 500000) 512 | max 1 -}}
{{- end -}}
{{- end -}}

{{/* The names of both Services, and those in config.allowed-hosts, as a JSON list. */}}
{{- define "berth.allowedHosts" -}}
{{- $hosts := list -}}
{{- range $service := list (include "berth.name" .) (print (include "berth.name" .) "-headless") -}}
{{- $qualified := printf "%s.%s" $service $.Release.Namespace -}}
{{- $hosts = concat $hosts (list (printf "%s.svc.%s" $qualified $.Values.clusterDomain) (print $qualified ".svc") $qualified $service) -}}
{{- end -}}
{{- /* The value is a list, or a string with commas. */ -}}
{{- $given := get (default dict .Values.config) "allowed-hosts" | default list | join "," | nospace | splitList "," -}}
{{- concat $hosts $given | compact | toJson -}}
{{- end -}}

{{/* The settings whose change restarts the pods. */}}
{{- define "berth.settings" -}}
{{- include "berth.checkConfig" . -}}
data-dir: /var/lib/berth/data
grpc-addr: ":7420"
raft-addr: ":7421"
http-addr: ":7422"
{{- if .Values.insecure }}
insecure: true
allowed-hosts: {{ include "berth.allowedHosts" . }}
{{- else }}
tls-cert: /etc/berth/tls/tls.crt
tls-key: /etc/berth/tls/tls.key
tls-ca: {{ include "berth.caPath" . }}
{{- if .Values.tls.crl }}
tls-crl: /etc/berth/crl/ca.crl
{{- end }}
grant: {{ toJson .Values.tls.grants }}
{{- end }}
{{- $memory := ((.Values.resources).limits).memory }}
{{- if and $memory (not (hasKey (default dict .Values.config) "max-placements")) }}
max-placements: {{ include "berth.placementsFor" $memory }}
{{- end }}
{{- if and $memory (not (hasKey (default dict .Values.config) "max-alarms")) }}
max-alarms: {{ div (include "berth.placementsFor" $memory) 10 | max 1 }}
{{- end }}
{{- $config := default dict .Values.config }}
{{- if .Values.insecure }}{{ $config = omit $config "allowed-hosts" }}{{ end }}
{{- range $key, $value := $config }}
{{- /* toYaml would write 50000000 as 5e+07. */}}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end -}}
