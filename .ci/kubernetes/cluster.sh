# Sourced by ./check: a Kubernetes of one node, as plain processes in the VM.
prepared=$PWD/bin/kubernetes
state=/var/tmp/kubernetes
node_ip=10.90.0.1
export PATH=$PWD/bin:$prepared/bin:$prepared/runtime/usr/bin:$prepared/runtime/usr/sbin:/usr/sbin:/usr/bin
export HOME=$state/home KUBECONFIG=$state/kubeconfig GOGC=400

daemon() { setsid "$@" >"/run/vm/$1.log" 2>&1 & }

prepare_machine() {
  mkdir -p "$HOME" $state/cni
  mount --make-rshared /
  modprobe -a bridge br_netfilter dummy nf_conntrack nf_tables
  ip link add node type dummy
  ip address add $node_ip/24 dev node
  ip link set node up
  ip route add default dev node
  echo 1 >/proc/sys/net/ipv4/ip_forward
  echo "nameserver $node_ip" >/etc/resolv.conf
  # ./prepare downloads only the libraries that the host lacks.
  libraries=$prepared/runtime/usr/lib/x86_64-linux-gnu
  if [ -d "$libraries" ]; then cp -a "$libraries/." /usr/lib/x86_64-linux-gnu; fi
}

start_containerd() {
  cat >$state/cni/pods.conflist <<JSON
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods", "isDefaultGateway": true, "hairpinMode": true,
  "ipam": {"type": "host-local", "subnet": "10.91.0.0/24"}}]}
JSON
  cat >$state/containerd.toml <<TOML
version = 2
root = "$state/containerd"
state = "/dev/shm/containerd"
grpc.address = "$state/containerd.sock"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/holdfast:first"
disable_apparmor = true
cni = { bin_dir = "$prepared/runtime/usr/lib/cni", conf_dir = "$state/cni" }
TOML
  daemon containerd --config $state/containerd.toml
  within 120 test -S $state/containerd.sock
  ctr --address $state/containerd.sock --namespace k8s.io images import "$prepared/image.tar"
}

start_api_server() {
  token=$(openssl rand -hex 16)
  echo "$token,admin,admin,system:masters" >$state/tokens
  openssl ecparam -name prime256v1 -genkey -noout -out $state/key
  openssl req -x509 -key $state/key -subj /CN=vm -addext "subjectAltName=IP:$node_ip" -out $state/cert
  cat >"$KUBECONFIG" <<YAML
apiVersion: v1
kind: Config
clusters: [{name: vm, cluster: {server: "https://$node_ip:6443", certificate-authority: $state/cert}}]
users: [{name: admin, user: {token: "$token"}}]
contexts: [{name: vm, context: {cluster: vm, user: admin}}]
current-context: vm
YAML
  daemon etcd --data-dir /dev/shm/etcd --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 \
    --listen-peer-urls http://127.0.0.1:2380
  daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --etcd-healthcheck-timeout 30s --etcd-readycheck-timeout 30s \
    --advertise-address $node_ip --tls-cert-file $state/cert --tls-private-key-file $state/key --token-auth-file $state/tokens \
    --service-account-issuer vm --service-account-key-file $state/key --service-account-signing-key-file $state/key \
    --service-cluster-ip-range 10.92.0.0/24 --allow-privileged --kubelet-preferred-address-types InternalIP \
    --disable-admission-plugins ServiceAccount,TaintNodesByCondition --enable-priority-and-fairness=false --watch-cache=false
}

start_node() {
  cat >$state/kubelet.yaml <<YAML
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
tlsCertFile: $state/cert
tlsPrivateKeyFile: $state/key
cgroupDriver: cgroupfs
containerRuntimeEndpoint: unix://$state/containerd.sock
clusterDNS: [$node_ip]
clusterDomain: cluster.local
makeIPTablesUtilChains: false
localStorageCapacityIsolation: false
podLogsDir: $state/logs
YAML
  cat >$state/Corefile <<CONF
. {
  bind $node_ip
  kubernetes cluster.local {
    kubeconfig $KUBECONFIG vm
  }
}
CONF
  daemon kubelet --config $state/kubelet.yaml --kubeconfig "$KUBECONFIG" --root-dir $state/kubelet --node-ip $node_ip --housekeeping-interval 1m
  daemon kube-proxy --kubeconfig "$KUBECONFIG" --proxy-mode nftables --cluster-cidr 10.91.0.0/24 --conntrack-max-per-core 0
  daemon coredns -conf $state/Corefile
}

# add_volumes stands in for a storage class. Unlike hostPath volumes, local ones obey fsGroup.
add_volumes() {
  for name; do
    mkdir -p "$state/volumes/$name"
    cat <<YAML
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: $name}
spec:
  capacity: {storage: 20Gi}
  accessModes: [ReadWriteOnce]
  local: {path: $state/volumes/$name}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [vm]}]}]}}
YAML
  done | kubectl create --validate=false -f -
}

start_kubernetes() {
  prepare_machine
  start_api_server
  start_containerd
  within 300 curl -fso /dev/null --cacert $state/cert -H "Authorization: Bearer $token" https://$node_ip:6443/readyz
  alone=(--kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0)
  daemon kube-scheduler "${alone[@]}"
  daemon kube-controller-manager "${alone[@]}" \
    --controllers statefulset,deployment,replicaset,endpoint,endpointslice,disruption,persistentvolume-binder,pvc-protection
  start_node
  add_volumes volume{1..9} # none is used twice: three at first, then one, two and three replacements
  within 300 kubectl wait --for condition=Ready node/vm
}
