package deploycmd

import (
	"context"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/crypto/ssh"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/textfile"
)

func deployKeysCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "keys", Short: "Manage the SSH host keys pinned in the cluster", Args: cobra.ArbitraryArgs, RunE: cli.Group}
	var stale bool
	list := &cobra.Command{
		Use: "list", Short: "List the pinned host keys", Args: cli.ExactArgs(0), Aliases: []string{"ls"},
		Example: "  holdfast deploy keys list",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.HostKeyList, error) {
			if stale {
				return cl.HostKeys(ctx, client.Stale(0))
			}
			return cl.HostKeys(ctx)
		}, func(l *client.HostKeyList) {
			t := a.Table("HOST", "TYPE", "FINGERPRINT", "PINNED", "BY")
			for _, k := range l.Keys {
				kind, _, _ := strings.Cut(k.Key, " ")
				if k.CA {
					kind += " CA"
				}
				t.Row(k.Host, kind, k.Fingerprint, cli.Stamp(&k.PinnedAt), k.PinnedBy)
			}
			t.PrintThings(a.Out)
		}),
	}
	list.Flags().BoolVar(&stale, "stale", false, "read the node's own copy, which works without a quorum")
	c.AddCommand(list, &cobra.Command{
		Use: "pin", Short: "Pin one key per host, from known_hosts lines on standard input", Args: cli.ExactArgs(0),
		Example: "  holdfast deploy keys pin < verified_hosts",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (map[string]int, error) {
			keys, err := readHostKeys(a.In)
			for i := 0; i < len(keys) && err == nil; i++ {
				err = cl.PinHostKey(ctx, keys[i])
			}
			return map[string]int{"pinned": len(keys)}, err
		}, func(r map[string]int) { a.Say("%d pinned", r["pinned"]) }),
	}, &cobra.Command{
		Use: "forget HOST", Short: "Delete the pin of a host whose key was replaced", Args: cli.ExactArgs(1), Aliases: []string{"rm"},
		Example: "  holdfast deploy keys forget 10.0.0.4",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (map[string]string, error) {
			return map[string]string{"forgotten": args[0]}, cl.ForgetHostKey(ctx, args[0])
		}, func(r map[string]string) { a.Say("%s  forgotten", cli.Clean(r["forgotten"])) }),
	})
	return c
}

func readHostKeys(r io.Reader) (keys []client.HostKey, err error) {
	text, err := textfile.Read("standard input", r, textfile.MaxSize)
	if err != nil {
		return nil, err
	}
	for i, line := range strings.Split(string(text), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		marker, hosts, key, _, _, err := ssh.ParseKnownHosts([]byte(line))
		if err != nil || marker != "" && marker != "cert-authority" {
			return nil, cli.Usagef("standard input, line %d: want [@cert-authority] HOST TYPE KEY", i+1)
		}
		for _, host := range hosts {
			keys = append(keys, client.HostKey{Host: host, Key: string(ssh.MarshalAuthorizedKey(key)), CA: marker != ""})
		}
	}
	if len(keys) == 0 {
		return nil, cli.Usagef("no host keys on standard input")
	}
	return keys, nil
}
