//go:build interop

package e2e

import (
	"net"
	"testing"

	"holdfast/chaos/cluster"
)

// A native program closes its connections as it dies, while one on gVisor is saved with them.
func TestInteropStopReportsTheCallThatItCuts(t *testing.T) {
	t.Parallel()
	ctx := bounded(t)
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	loginOK(t, err)
	defer silent.Close()
	r := newSSHUser(t, ctx, start(t, ctx, cluster.Options{Nodes: 1, Env: []string{calm, "HOLDFAST_SANDBOX_EGRESS_ALLOW=127.0.0.1/32"}}))
	r.sshScript("", "holdfast() { command holdfast --token-file ~/admin \"$@\"; }; model="+silent.Addr().String()+createComparedWorkspaces+`
		for w in native gvisor; do
			holdfast workspace hosts $w --add $model
			holdfast workspace exec $w -- bash -ec "exec 3<>/dev/tcp/${model/://}; echo request >&3; cat <&3 &"
			holdfast workspace stop $w
			events() { holdfast events --type egress.call_cut --json | grep "workspace $w .*awaited a response"; }
			for i in $(seq 50); do events && break; sleep 0.1; done
			[ $(events | wc -l) = 1 ]
		done`)
}
