package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"holdfast/client"
)

// Confirm asks on a terminal. Anything but yes is no. The question names what would be
// lost, and of which cluster: the current profile may not be the one that was meant.
func (a *App) Confirm(yes bool, question func() (string, error)) error {
	if yes {
		return nil
	}
	text, err := question()
	if err != nil {
		return err
	}
	text = Clean(text)
	if !a.InTTY || !a.ErrTTY {
		return Usagef("%s There is no terminal to confirm on: pass --yes", text)
	}
	fmt.Fprintf(a.Err, "%s [y/N] ", text)
	var answer string
	_, err = fmt.Fscanln(a.In, &answer)
	if errors.Is(err, errInterrupted) {
		fmt.Fprintln(a.Err)
		return err
	}
	if err != nil || (answer != "y" && answer != "yes") {
		return Exit(ExitFailure, fmt.Errorf("nothing was done"))
	}
	return nil
}

// ThisCluster names the one that a command talks to.
func (a *App) ThisCluster() (string, error) {
	r, err := a.Resolve()
	if err != nil {
		return "", err
	}
	name := "the cluster at " + cmp.Or(r.Socket, strings.Join(r.Addrs, ", "))
	if strings.HasPrefix(r.Source, "profile ") {
		name += " (" + r.Source + ")"
	}
	return name, nil
}

// NodeNames names nodes as people and as the cluster know them.
func NodeNames(ctx context.Context, cl *client.Client, given []string) (string, error) {
	l, err := cl.Nodes(ctx)
	if err != nil {
		return "", err
	}
	var names []string
	for _, g := range given {
		name := g
		for _, n := range l.Nodes {
			yields := n.State == "removed" || n.State == "lost" && name != g // to a live node of its name
			if n.ID == g || n.Name == g && !yields {
				name = fmt.Sprintf("%s (%s)", n.Name, n.ID)
			}
		}
		names = append(names, name)
	}
	return "node " + strings.Join(names, " and node "), nil
}

// NodeOf names the node of a data folder: by the folder alone where none runs, which
// leaving finds out, too.
func (a *App) NodeOf(ctx context.Context, data string) string {
	cl, err := client.New(client.Config{UnixSocket: filepath.Join(data, "holdfast.sock"), Retry: client.Retries{Attempts: 1}})
	if err != nil {
		return "the node of " + data
	}
	defer cl.Close()
	s, err := cl.Cluster(ctx)
	if err != nil {
		return "the node of " + data
	}
	for _, m := range s.Members {
		if m.ID == s.AnsweredBy {
			return fmt.Sprintf("node %s (%s) of %s", m.Name, m.ID, data)
		}
	}
	return fmt.Sprintf("node %s of %s", s.AnsweredBy, data)
}
