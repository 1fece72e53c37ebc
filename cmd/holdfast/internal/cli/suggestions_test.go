package cli

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestSuggestedCommands(t *testing.T) {
	root := &cobra.Command{Use: "holdfast"}
	add := func(parent *cobra.Command, name string) *cobra.Command {
		c := &cobra.Command{Use: name, RunE: Group}
		parent.AddCommand(c)
		return c
	}
	cluster := add(root, "cluster")
	cluster.GroupID = CommonGroup
	add(cluster, "status")
	ca := add(root, "ca")
	add(ca, "status")
	add(ca, "rotate")
	add(ca, "private").Hidden = true
	internal := add(root, "internal")
	internal.Hidden = true
	add(internal, "rotate")

	for given, want := range map[string]string{
		"status":  "'cluster status'",
		"rotate":  "'ca rotate'",
		"clutser": "cluster",
		"private": "",
		"zz":      "",
	} {
		if got := strings.Join(suggestions(root, given), " or "); got != want {
			t.Errorf("%s: got %q, want %q", given, got, want)
		}
	}
}
