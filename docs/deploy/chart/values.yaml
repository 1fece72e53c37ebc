# See operate/kubernetes.md in the manual.

# No registry has the image. Build the Dockerfile, and push it to yours.
image:
  repository: holdfast
  tag: latest
  pullPolicy: IfNotPresent
  pullSecrets: [] # names

# A Secret with the keys "server" and "worker", each of 32 or more random characters.
# By default the chart makes one, and keeps it across upgrades.
existingSecret: ""

# For the condition of a chart that depends on this one. It has no effect here.
enabled: true

# HOLDFAST_ variables for every node. Servers and workers can each have further ones.
env: {}

servers:
  replicas: 3 # 1, 3 or 5
  runTasks: false # true makes their pods privileged
  storage:
    size: 20Gi
    className: "" # the default class
  resources:
    requests: { cpu: 500m, memory: 1Gi }
  gracePeriodSeconds: 690 # to save workspaces
  env: {}
  nodeSelector: {}
  tolerations: []
  affinity: {} # by default, servers prefer different hosts
  podLabels: {}
  podAnnotations: {}
  serviceAccountName: "" # of an existing account; its API token is not mounted
  runtimeClassName: ""
  priorityClassName: ""
  extraVolumes: []
  extraVolumeMounts: []
  shareHost: false # true lets pods with the same HOLDFAST_SANDBOX_DEVICES run on one host

# Workers' pods are privileged.
workers:
  enabled: true # false leaves only workerPools
  replicas: 1 # null leaves the number to an autoscaler
  resources:
    limits: { cpu: 2, memory: 4Gi } # a worker's capacity
  storage:
    size: "" # a volume of this size for each pod, in place of an emptyDir on the host's disk
    className: ""
  gracePeriodSeconds: 690 # half of it for tasks to finish, and the rest to store their files
  env: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  podLabels: {}
  podAnnotations: {}
  serviceAccountName: "" # of an existing account; its API token is not mounted
  runtimeClassName: ""
  priorityClassName: ""
  extraVolumes: []
  extraVolumeMounts: []
  shareHost: false # true lets pods with the same HOLDFAST_SANDBOX_DEVICES run on one host

# Further pools of workers, by name. A pool has the values of "workers" that it does not
# set, and adds to their env. Unless it sets HOLDFAST_LABELS, its label is pool=NAME.
workerPools: {}

service:
  type: ClusterIP
  port: 7700 # TCP and UDP
  annotations: {}

# Further names or addresses under which clients reach the servers.
tlsNames: []
# A Secret of type kubernetes.io/tls with your own certificate for clients.
tlsSecret: ""

clusterDomain: cluster.local
