{{- $name := include "holdfast.name" . }}
{{- $labels := include "holdfast.serverLabels" . }}
{{- $apart := dict "weight" 100 "podAffinityTerm" (dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (fromYaml $labels))) }}
{{- $affinity := dict "podAntiAffinity" (dict "preferredDuringSchedulingIgnoredDuringExecution" (list $apart)) }}
{{- $shared := dict "root" . "role" .Values.servers "labels" $labels "affinity" $affinity }}
{{- if .Values.tlsSecret }}
{{- $_ := set $shared "mounts" (list (dict "name" "holdfast-tls" "mountPath" "/run/holdfast-tls" "readOnly" true)) }}
{{- end }}
{{- /* A removed server is not ready, so this counts those that may still vote. */}}
{{- $ready := include "holdfast.installed" . | fromJson | dig "status" "readyReplicas" 0 | int }}
{{- if le (mul 2 .Values.servers.replicas) $ready }}
{{- fail (printf "%d servers are ready, and %d would be no majority of them: first run 'holdfast nodes remove' for those with the highest numbers, and wait until their pods are not ready" $ready (int .Values.servers.replicas)) }}
{{- end }}
{{- $service := printf "%s.%s" $name .Release.Namespace }}
{{- $tlsNames := list $name $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service .Values.clusterDomain) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}-server
  labels: {{- include "holdfast.serverLabels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-server
  replicas: {{ .Values.servers.replicas }}
  podManagementPolicy: Parallel # no server becomes ready alone
  selector:
    matchLabels: {{- include "holdfast.serverLabels" . | nindent 6 }}
  template:
    metadata: {{- include "holdfast.podMetadata" $shared | nindent 6 }}
    spec:
      {{- include "holdfast.pod" $shared | nindent 6 }}
      containers:
        - name: holdfast
          command: [holdfast, start]
          {{- include "holdfast.container" $shared | nindent 10 }}
            - { name: HOLDFAST_PEERS, value: {{ include "holdfast.peers" . | quote }} }
            - { name: HOLDFAST_JOIN_DISCOVERY, value: "{{ include "holdfast.serverDomain" . }}:7700" }
            - { name: HOLDFAST_JOIN_SERVER_SECRET_FILE, value: /run/holdfast-join/server }
            - { name: HOLDFAST_ADVERTISE, value: "$(HOLDFAST_NAME).{{ include "holdfast.serverDomain" . }}:7700" }
            - { name: HOLDFAST_TLS_NAMES, value: {{ concat $tlsNames (.Values.tlsNames | default list) | join "," | quote }} }
            {{- if .Values.tlsSecret }}
            - { name: HOLDFAST_TLS_CERT_FILE, value: /run/holdfast-tls/tls.crt }
            - { name: HOLDFAST_TLS_KEY_FILE, value: /run/holdfast-tls/tls.key }
            {{- end }}
            {{- if not .Values.servers.runTasks }}
            - { name: HOLDFAST_CPU_MILLIS, value: "-1" }
            {{- end }}
          securityContext:
            privileged: {{ .Values.servers.runTasks }}
          ports:
            - { name: https, protocol: TCP, containerPort: 7700 }
            - { name: quic, protocol: UDP, containerPort: 7700 }
          # A new server serves nothing while it waits for its peers, and a restart would not help.
          startupProbe:
            httpGet: { scheme: HTTPS, port: https, path: /healthz }
            periodSeconds: 3
            timeoutSeconds: 5
            failureThreshold: 28800
          livenessProbe:
            httpGet: { scheme: HTTPS, port: https, path: /healthz }
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: { scheme: HTTPS, port: https, path: "/settledz?scope=server" }
            periodSeconds: 3
            timeoutSeconds: 5
      volumes:
        - name: join
          secret:
            secretName: {{ include "holdfast.secret" . | quote }}
        {{- with .Values.tlsSecret }}
        - { name: holdfast-tls, secret: { secretName: {{ quote . }} } }
        {{- end }}
        {{- range .Values.servers.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.servers.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ include "holdfast.claimSize" . }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}-server
  labels: {{- include "holdfast.serverLabels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "holdfast.serverLabels" . | nindent 6 }}
