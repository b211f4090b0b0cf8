{{/*
These templates read the cluster. helm template sees none, and neither does a first installation with
--create-namespace.
*/}}

{{/* Is empty if Secrets are not checked. A parent chart may create them in the same release. */}}
{{- define "berth.checksSecrets" -}}
{{- if and (dig "secret" true (default dict .Values.checks)) (not (contains "/charts/" .Template.BasePath)) (lookup "v1" "ServiceAccount" .Release.Namespace "default") -}}true{{- end -}}
{{- end -}}

{{/* Warns of missing objects that pods mount. Another controller may still create them. */}}
{{- define "berth.missingObjects" -}}
{{- $mounted := list -}}
{{- range $value := list "crl" "caBundle" -}}
{{- with get $.Values.tls $value -}}
{{- $mounted = append $mounted (list (print "tls." $value) (ternary "Secret" "ConfigMap" (empty .configMapName)) (or .configMapName .secretName)) -}}
{{- end -}}
{{- end -}}
{{- if and (.Values.backup).enabled (not .Values.insecure) -}}
{{- $mounted = append $mounted (list "backup.secretName" "Secret" .Values.backup.secretName) -}}
{{- end -}}
{{- range $mounted -}}
{{- if and (last .) (include "berth.checksSecrets" $) (not (lookup "v1" (index . 1) $.Release.Namespace (last .))) -}}
{{- printf "\n\nWARNING: %s: there is no %s %q in the namespace %q. Pods that mount it wait until it exists." (first .) (index . 1) (last .) $.Release.Namespace -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Fails if tls.secretName is missing or incomplete. The pods would otherwise hang in ContainerCreating. */}}
{{- define "berth.checkSecret" -}}
{{- if and .Values.tls.secretName (include "berth.checksSecrets" .) -}}
{{- $secret := lookup "v1" "Secret" .Release.Namespace .Values.tls.secretName -}}
{{- if not $secret -}}
{{- fail (printf "tls.secretName: there is no Secret %q in the namespace %q; create it with the keys tls.crt, tls.key and ca.crt, for the hosts %s" .Values.tls.secretName .Release.Namespace (include "berth.certificateHosts" .)) -}}
{{- end -}}
{{- range include "berth.tlsKeys" . | splitList "," -}}
{{- if not (get (default dict $secret.data) .) -}}
{{- fail (printf "tls.secretName: the Secret %q has no key %s" $secret.metadata.name .) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The installed StatefulSet as JSON, or {} if there is none or checks.readiness is off. */}}
{{- define "berth.installed" -}}
{{- if and .Release.IsUpgrade (dig "readiness" true (default dict .Values.checks)) -}}
{{- lookup "apps/v1" "StatefulSet" .Release.Namespace (include "berth.name" .) | toJson -}}
{{- else -}}
{}
{{- end -}}
{{- end -}}

{{/*
Not empty if an upgrade has seen a ready server. The StatefulSet's annotation keeps that, because no
server is ready once all volumes are lost.
*/}}
{{- define "berth.hasFormed" -}}
{{- $installed := include "berth.installed" . | fromJson -}}
{{- if or (dig "status" "readyReplicas" 0 $installed) (dig "metadata" "annotations" "berth/formed" "" $installed) }}true{{ end -}}
{{- end -}}

{{/* Not empty if the pods may form a new cluster. */}}
{{- define "berth.mayBootstrap" -}}
{{- if and .Values.bootstrap (not (include "berth.hasFormed" .)) }}true{{ end -}}
{{- end -}}

{{/*
Fails if the upgrade would stop a ready server while another is down, or would scale down to a
minority of the ready servers. It takes: context, checksum of the new pods.

Kubernetes replaces and removes pods from the highest number down. It waits for those that it has
replaced, but ignores the lower ones. So only a pod below a ready one counts, and an upgrade can
still repair one that failed at the highest pod.
*/}}
{{- define "berth.checkReadiness" -}}
{{- $root := index . 0 -}}
{{- $checksum := index . 1 -}}
{{- with include "berth.installed" $root | fromJson -}}
{{- $name := .metadata.name -}}
{{- $rolls := and (ne $checksum (dig "annotations" "checksum/pods" "" .metadata)) (ne (toString $root.Values.updateStrategy) "OnDelete") -}}
{{- $replicas := int $root.Values.replicas -}}
{{- $down := "" -}}
{{- $running := 0 -}}
{{- range $i := until (int .spec.replicas) -}}
{{- $pod := lookup "v1" "Pod" $root.Release.Namespace (printf "%s-%d" $name $i) -}}
{{- $ready := false -}}
{{- range dig "status" "conditions" list $pod -}}
{{- if and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp) }}{{ $ready = true }}{{ end -}}
{{- end -}}
{{- if $ready }}{{ $running = add1 $running }}{{ end -}}
{{- if and $ready $down (or $rolls (ge $i $replicas)) -}}
{{- fail (printf "%s is not ready, and this upgrade would stop %s-%d as well. Repair it first. If that needs this upgrade, add updateStrategy=OnDelete and delete only that pod; see docs/kubernetes.md" $down $name $i) -}}
{{- else if and (not $ready) (lt $i $replicas) -}}
{{- $down = printf "%s-%d" $name $i -}}
{{- end -}}
{{- end -}}
{{- if and $replicas (le (mul 2 $replicas) $running) -}}
{{- fail (printf "replicas=%d leaves no majority of the %d ready servers. Run berth server remove for the highest pods first, and wait until they are not ready; see docs/kubernetes.md" $replicas $running) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/*
Not empty if servers share a node under the even spread that the first chart required. There may be
too few nodes, so requiring one for each server could leave a pod pending.
*/}}
{{- define "berth.keepsSharedNodes" -}}
{{- $installed := include "berth.installed" . | fromJson -}}
{{- range dig "spec" "template" "spec" "topologySpreadConstraints" list $installed -}}
{{- if and (eq .topologyKey "kubernetes.io/hostname") (eq .whenUnsatisfiable "DoNotSchedule") (eq $.Values.spread.nodes "DoNotSchedule") -}}
{{- $nodes := list -}}
{{- range until (int $installed.spec.replicas) -}}
{{- $nodes = lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $installed.metadata.name .) | dig "spec" "nodeName" "" | append $nodes | compact -}}
{{- end -}}
{{- if ne (len $nodes) (len (uniq $nodes)) }}true{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}
