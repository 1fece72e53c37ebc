package cli

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"holdfast/client"
)

// completionTime bounds the wait of someone who pressed Tab.
const completionTime = 2 * time.Second

func (a *App) Complete(c *cobra.Command, given []string, find func(context.Context, *client.Client) (map[string]string, error)) ([]string, cobra.ShellCompDirective) {
	const none = cobra.ShellCompDirectiveNoFileComp
	cl, err := a.Connect()
	if err != nil {
		return nil, none
	}
	defer cl.Close()
	parent := c.Context()
	if parent == nil {
		parent = context.Background()
	}
	ctx, cancel := context.WithTimeout(parent, completionTime)
	defer cancel()
	found, err := find(ctx, cl)
	if err != nil {
		return nil, none
	}
	var out []string
	for _, id := range slices.Sorted(maps.Keys(found)) {
		if !slices.Contains(given, id) {
			out = append(out, id+"\t"+Clean(found[id]))
		}
	}
	return out, none
}
