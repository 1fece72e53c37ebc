package fsm

import "testing"

func TestCARotationWaitsForEveryNode(t *testing.T) {
	r := newLatestRig(t, Limits{})
	r.node("n2", func(n *Node) { n.FeatureLevel = FeatureLevel })
	next := CAKeyPair{Cert: []byte("next"), Key: []byte("key")}
	for i, step := range []struct {
		command CommandType
		body    any
		code    Code
		epoch   CAEpoch
	}{
		{CmdRetireCA, RetireCA{}, CodeConflict, 0},
		{CmdRotateCA, CAKeyPair{}, CodeInvalid, 0},
		{CmdRotateCA, next, OK, 1},
		{CmdRotateCA, next, CodeConflict, 1},
		{CmdReportKeys, KeyStatus{Node: "stranger", Epoch: 1}, CodeNotFound, 1},
		{CmdReportKeys, KeyStatus{Node: "n2", Epoch: 2}, CodeInvalid, 1},
		{CmdReportKeys, KeyStatus{Node: "n1", Epoch: 1}, OK, 1},
		{CmdRetireCA, RetireCA{}, CodeConflict, 1},
		{CmdReportKeys, KeyStatus{Node: "n2", Epoch: 1}, OK, 2},
		{CmdReportKeys, KeyStatus{Node: "n1", Epoch: 2}, OK, 2},
		{CmdRetireCA, RetireCA{}, CodeConflict, 2},
		{CmdReportKeys, KeyStatus{Node: "n2", Epoch: 2}, OK, 2},
		{CmdRetireCA, RetireCA{}, OK, 3},
	} {
		if got := r.do(step.command, step.body); got.Code != step.code || r.s.CA().Epoch != step.epoch {
			t.Fatalf("step %d: %s (%s) at epoch %d, want %s at %d", i, got.Code, got.Detail, r.s.CA().Epoch, step.code, step.epoch)
		}
	}

	// A backup taken during a rotation brings neither of its CAs along.
	other := newLatestRig(t, Limits{})
	other.ok(CmdRotateCA, CAKeyPair{Cert: []byte("other"), Key: []byte("other")})
	fresh := newLatestRig(t, Limits{})
	if err := fresh.restoreBackupOf(other); err != nil || fresh.s.CA().Epoch != 0 {
		t.Errorf("restore into a new cluster: %+v, %v", fresh.s.CA(), err)
	}
	if err := r.restoreBackupOf(other); err != nil {
		t.Fatal(err)
	}
	if v := r.s.CA(); v.Epoch != 3 || len(v.CAs) != 1 || string(v.CAs[0].Cert) != "next" {
		t.Errorf("after the rotation and a restore: %+v", v)
	}
}
