{{- range $pool, $role := include "holdfast.pools" . | fromJson }}
{{- $labels := include "holdfast.workerLabels" $ }}
{{- if $pool }}
{{- /* A Deployment's selector cannot change, and that of the first pool must not match the others' pods. */}}
{{- $labels = printf "%s\napp.kubernetes.io/component: worker-%s" (include "holdfast.labels" $) $pool }}
{{- end }}
{{- $shared := dict "root" $ "role" $role "labels" $labels }}
{{- $env := include "holdfast.env" $shared | fromJson }}
{{- $notice := sub $role.gracePeriodSeconds 5 }}
{{- $storage := $role.storage | default dict }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "holdfast.name" $ }}-worker{{ with $pool }}-{{ . }}{{ end }}
  labels: {{- $labels | nindent 4 }}
spec:
  {{- if not (kindIs "invalid" $role.replicas) }}
  replicas: {{ int $role.replicas }}
  {{- end }}
  strategy:
    rollingUpdate:
      maxUnavailable: 1 # a full Kubernetes cluster has no room for an extra worker
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata: {{- include "holdfast.podMetadata" $shared | nindent 6 }}
    spec:
      {{- include "holdfast.pod" $shared | nindent 6 }}
      containers:
        - name: holdfast
          # A worker that has left or was removed joins as a new one when its container restarts.
          command:
            - sh
            - -ec
            - |
              data=/var/lib/holdfast
              if [ -e $data/removed ]; then
                find $data -mindepth 1 -maxdepth 1 ! -name removed -exec rm -rf {} ';'
                rm $data/removed
              fi
              case $POD_IP in *:*) POD_IP="[$POD_IP]" ;; esac
              exec holdfast start --advertise "$POD_IP:7700"
          {{- include "holdfast.container" $shared | nindent 10 }}
            - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
            # This name stays the same when the servers change, so no worker restarts.
            - { name: HOLDFAST_PEERS, value: "{{ include "holdfast.serverDomain" $ }}:7700" }
            - { name: HOLDFAST_JOIN_EPHEMERAL, value: "1" }
            - { name: HOLDFAST_NOTICE, value: "{{ $notice }}s" }
            {{- if not (or $env.HOLDFAST_NOTICE_DRAIN $env.HOLDFAST_DRAIN) }}
            - { name: HOLDFAST_NOTICE_DRAIN, value: "{{ div $notice 2 }}s" }
            {{- end }}
            {{- if not (or $storage.size $env.HOLDFAST_CACHE_MIN_FREE) }}
            # By default, a kubelet evicts pods when less than 15 % of its disk is free.
            - { name: HOLDFAST_CACHE_MIN_FREE, value: "20" }
            {{- end }}
          securityContext:
            privileged: true
          # A worker's port leads to a server. Only its socket tells of the worker itself.
          readinessProbe:
            exec:
              command: [curl, -fsS, --noproxy, "*", --unix-socket, /var/lib/holdfast/holdfast.sock, "http://localhost/readyz"]
            timeoutSeconds: 10
      volumes:
        - name: data
          {{- if $storage.size }}
          ephemeral:
            volumeClaimTemplate:
              spec:
                accessModes: [ReadWriteOnce]
                {{- with $storage.className }}
                storageClassName: {{ quote . }}
                {{- end }}
                resources:
                  requests:
                    storage: {{ $storage.size }}
          {{- else }}
          emptyDir: {}
          {{- end }}
        - name: join
          secret:
            secretName: {{ include "holdfast.secret" $ | quote }}
            items: [{ key: worker, path: worker }]
        {{- range $role.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
{{- end }}
