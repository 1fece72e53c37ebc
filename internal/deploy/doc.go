// Package deploy installs, upgrades and stops nodes over SSH.
//
// It keeps no local state: each run inspects the hosts and does what is missing.
// It reaches the API by running the CLI on a server, so SSH is the only access
// that it needs. Everything that it does as root is in remote.sh.
//
// No command runs until every host's key is verified. Inventory values and
// tokens travel only on standard input.
//
// Goroutines: one per host during a parallel step, which owns that host's fields.
//
// # Upgrades that keep work
//
// Busy nodes are replaced by new workers. These use the second and third port after the
// host's own in turn, and keep their binary in /usr/local/lib/holdfast-worker-N. Every deploy
// command finds them. The next deploy up or deploy upgrade deletes the files of those that have
// left.
//
// # Installation
//
// deploy up and deploy upgrade install e2fsprogs with apt-get, dnf, yum, zypper or apk. If that
// fails, they go on and say so: the node then has no disks for sandboxes. When you replace servers,
// deploy updates the addresses in your profile. It never overwrites the profile of another cluster.
//
// A separate worker is named NAME-worker and takes the port after the server's, 7701. It leaves 512
// MiB of memory to the server. From the host's config it takes sandbox, drain, stop_limit, cgroup
// and the keys for CPU, memory and output.
//
// # Upgrades
//
//   - If --drain-timeout passes, deploy undrains the node and stops; no task is killed. A drain or
//     cordon of your own stays.
//   - Before a restart, all voters must stay healthy for 3 seconds.
//   - Afterwards, within --health-timeout, the node must be a live member for 5 seconds, and offer
//     capacity if it did before. A server must also serve a linearizable read.
//
// The hosts' holdfast-client is replaced last, once all nodes have passed.
//
// A cluster below the floor stops as a whole. If a workspace's save fails before that, the upgrade
// starts the workspaces again and stops no node.
//
// # Pinned host keys
//
// A pinned host key applies to the host name that deploy connects to, or to its HostKeyAlias.
// deploy uses your profile to fetch the pinned keys before it connects. If the cluster has no
// quorum, it takes one server's copy of them.
//
// # Purging
//
// holdfast deploy down --purge deletes only workers, removed servers or a whole cluster. It refuses
// a stopped server that holds files and knows of nodes that you did not list, and any node with an
// unsaved workspace. --accept-data-loss overrides both.
package deploy
