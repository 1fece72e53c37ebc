package clustercmd

import (
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func TestDrainWithoutAPrincipalIsTheClusters(t *testing.T) {
	if got := describeNote(&cli.App{}, &client.NodeNote{}); !strings.HasPrefix(got, "by the cluster at") {
		t.Errorf("got %q", got)
	}
}
