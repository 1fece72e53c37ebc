package imagebuild

import (
	"testing"

	"holdfast/client"
)

func TestAdviceOnHostsSuitsABuild(t *testing.T) {
	denied := "denied a.test: " + client.HostTraffic{Host: "a.test", Reason: client.DeniedHost}.Advice() + "; to keep this workspace, change it"
	for _, c := range []struct {
		hosts  []string
		result client.ExecResult
		want   string
	}{
		{nil, client.ExecResult{}, ""},
		{nil, client.ExecResult{ExitCode: 2}, "if it needed the network, ADVICE"},
		{nil, client.ExecResult{ExitCode: 137, Message: "out of memory"}, "out of memory"},
		{[]string{"b.test"}, client.ExecResult{ExitCode: 2}, ""},
		{[]string{"b.test"}, client.ExecResult{ExitCode: 2, Message: denied}, "denied a.test: ADVICE"},
	} {
		b := Builder{spec: client.TaskSpec{AllowHosts: c.hosts}, hostsAdvice: "ADVICE"}
		if got := b.explain(&c.result); got != c.want {
			t.Errorf("%v, %+v: got %q, want %q", c.hosts, c.result, got, c.want)
		}
	}
}
