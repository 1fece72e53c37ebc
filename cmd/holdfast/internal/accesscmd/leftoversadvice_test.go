package accesscmd

import (
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func TestNoTransferIsAdvisedForAccountWork(t *testing.T) {
	for _, bound := range []bool{false, true} {
		var said strings.Builder
		l := &client.Leftovers{Kept: []client.Leftover{{Kind: "schedule", HostAccount: bound}}, KeptCounts: map[string]int{"schedule": 1}}
		owner{kind: "user", name: "ada"}.adviseOnKept(&cli.App{Err: &said}, l)
		if text := said.String(); strings.Contains(text, "user transfer ada") == bound || strings.Contains(text, "submit it again") != bound {
			t.Errorf("with a host account (%t): %s", bound, text)
		}
	}
}
