{{/* The prefix of every name. Kubernetes adds a hash to a StatefulSet's name, within 63 characters. */}}
{{- define "holdfast.name" -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,44}$" .Release.Name) -}}
{{- fail "the release's name must begin with a letter, and have no dot and at most 45 characters" -}}
{{- end -}}
{{- .Release.Name -}}
{{- end -}}

{{- define "holdfast.labels" -}}
app.kubernetes.io/name: holdfast
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "holdfast.serverLabels" -}}
{{ include "holdfast.labels" . }}
app.kubernetes.io/component: server
{{- end -}}

{{- define "holdfast.workerLabels" -}}
{{ include "holdfast.labels" . }}
app.kubernetes.io/component: worker
{{- end -}}

{{- define "holdfast.secret" -}}
{{- .Values.existingSecret | default (printf "%s-join" (include "holdfast.name" .)) -}}
{{- end -}}

{{- define "holdfast.serverDomain" -}}
{{ include "holdfast.name" . }}-server.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "holdfast.peers" -}}
{{- range $i := until (int .Values.servers.replicas) -}}
{{ if $i }},{{ end }}{{ include "holdfast.name" $ }}-server-{{ $i }}.{{ include "holdfast.serverDomain" $ }}:7700
{{- end -}}
{{- end -}}

{{/* The servers' StatefulSet as it is before an upgrade, in JSON. It is empty for helm template. */}}
{{- define "holdfast.installed" -}}
{{- lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-server" (include "holdfast.name" .)) | default dict | toJson -}}
{{- end -}}

{{/* The size in the StatefulSet's claim template, which Kubernetes does not let an upgrade change. */}}
{{- define "holdfast.claimSize" -}}
{{- $claims := include "holdfast.installed" . | fromJson | dig "spec" "volumeClaimTemplates" list -}}
{{- first $claims | default dict | dig "spec" "resources" "requests" "storage" .Values.servers.storage.size -}}
{{- end -}}

{{/* The pools of workers in JSON, by the suffix of their Deployment's name. Each has the values of "workers" that it does not set. */}}
{{- define "holdfast.pools" -}}
{{- $pools := dict -}}
{{- if ne .Values.workers.enabled false -}}
{{- $_ := set $pools "" .Values.workers -}}
{{- end -}}
{{- range $name, $own := .Values.workerPools -}}
{{- $pool := deepCopy $.Values.workers -}}
{{- range $key, $value := $own -}}
{{- $_ := set $pool $key $value -}}
{{- end -}}
{{- $_ := set $pool "env" (merge (dict) ($own.env | default dict) (dict "HOLDFAST_LABELS" (printf "pool=%s" $name)) ($.Values.workers.env | default dict)) -}}
{{- if ne $own.enabled false -}}
{{- $_ := set $pools $name $pool -}}
{{- end -}}
{{- end -}}
{{- toJson $pools -}}
{{- end -}}

{{/* The remaining templates take a dictionary with "root", and the "role": .Values.servers or a pool of workers. */}}

{{/* The user's variables, in JSON. */}}
{{- define "holdfast.env" -}}
{{- merge (dict) (.role.env | default dict) (.root.Values.env | default dict) | toJson -}}
{{- end -}}

{{/*
A label value for the devices that the pods offer, apart from shared ones; otherwise empty.
A privileged pod sees all of its host's devices, so two with one list would offer the same.
*/}}
{{- define "holdfast.devices" -}}
{{- $own := list -}}
{{- range regexSplit "[, ]+" (get (include "holdfast.env" . | fromJson) "HOLDFAST_SANDBOX_DEVICES") -1 -}}
{{- if and . (not (contains ":slots=" .)) -}}
{{- $own = append $own . -}}
{{- end -}}
{{- end -}}
{{- if and $own (ne .role.runTasks false) (not .role.shareHost) -}}
list-{{ sortAlpha $own | join "," | sha256sum | trunc 12 }}
{{- end -}}
{{- end -}}

{{/* A pod's metadata. The dictionary also has its selector's "labels". */}}
{{- define "holdfast.podMetadata" -}}
{{- $labels := merge (fromYaml .labels) (.role.podLabels | default dict) -}}
{{- with include "holdfast.devices" . -}}
{{- $_ := set $labels "holdfast/devices" . -}}
{{- end -}}
labels: {{- toYaml $labels | nindent 2 }}
{{- with .role.podAnnotations }}
annotations: {{ toJson . }}
{{- end }}
{{- end -}}

{{/* What both kinds of pod share. The dictionary may have a default "affinity". */}}
{{- define "holdfast.pod" -}}
{{- $affinity := deepCopy (.role.affinity | default .affinity | default dict) -}}
{{- with include "holdfast.devices" . -}}
{{- $apart := $affinity.podAntiAffinity | default dict -}}
{{- $key := "requiredDuringSchedulingIgnoredDuringExecution" -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "namespaceSelector" dict "labelSelector" (dict "matchLabels" (dict "holdfast/devices" .)) -}}
{{- $_ := set $affinity "podAntiAffinity" (set $apart $key (append (get $apart $key | default list) $term)) -}}
{{- end -}}
automountServiceAccountToken: false
enableServiceLinks: false # their variables could begin with HOLDFAST_
shareProcessNamespace: true # so that the pause container reaps orphans
terminationGracePeriodSeconds: {{ int .role.gracePeriodSeconds }}
nodeSelector: {{ toJson .role.nodeSelector }}
tolerations: {{ toJson .role.tolerations }}
{{- with $affinity }}
affinity: {{ toJson . }}
{{- end }}
{{- range $key := list "serviceAccountName" "runtimeClassName" "priorityClassName" }}
{{- with get $.role $key }}
{{ $key }}: {{ quote . }}
{{- end }}
{{- end }}
{{- with .root.Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end -}}

{{/* What both kinds of container share. The dictionary may have further "mounts". It ends within the list of variables. */}}
{{- define "holdfast.container" -}}
{{- $image := .root.Values.image -}}
image: {{ printf "%s:%s" $image.repository $image.tag | quote }}
imagePullPolicy: {{ $image.pullPolicy }}
resources: {{ toJson .role.resources }}
volumeMounts:
  - { name: data, mountPath: /var/lib/holdfast }
  - { name: join, mountPath: /run/holdfast-join, readOnly: true }
  {{- range concat (.mounts | default list) (.role.extraVolumeMounts | default list) }}
  - {{ toJson . }}
  {{- end }}
env:
  {{- range $name, $value := include "holdfast.env" . | fromJson }}
  - { name: {{ quote $name }}, value: {{ quote $value }} }
  {{- end }}
  - { name: HOLDFAST_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
  - { name: HOLDFAST_LISTEN, value: "0.0.0.0:7700" }
  - { name: HOLDFAST_JOIN_WORKER_SECRET_FILE, value: /run/holdfast-join/worker }
{{- end -}}
