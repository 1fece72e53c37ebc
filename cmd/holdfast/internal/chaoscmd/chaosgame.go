//go:build linux && !clientonly

package chaoscmd

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"holdfast/chaos/check"
	"holdfast/chaos/gameday"
	"holdfast/chaos/run"
	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func chaosKeyCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "key FILE", Short: "Create a chaos key and print its public key", Args: cli.ExactArgs(1),
		Long: `Create a chaos key in a new file and print its public key. The key is used only
to sign orders to guardians. Keep the file private and give guardians the public
key.`,
		Example: "  holdfast chaos key ~/chaos.key",
		RunE: func(_ *cobra.Command, args []string) error {
			public, err := gameday.NewKey(args[0])
			if err != nil {
				return err
			}
			return a.Emit(map[string]string{"public": public}, func() { fmt.Fprintln(a.Out, public) })
		},
	}
}

func chaosGuardCmd(a *cli.App) *cobra.Command {
	var data, listen, public string
	c := &cobra.Command{
		Use: "guard", Short: "Run a guardian that injects and heals faults on a real node", Args: cli.ExactArgs(0),
		Long: `Run beside a node of a real cluster, and pause or kill its process on orders
signed with a chaos key. Orders are rejected while the cluster cannot afford to
lose a voter. A fault is healed when its duration is over, the runner goes
silent or halts, another node is lost, or the guardian exits or restarts.
Everything is logged to chaos-journal.jsonl in the node's data directory.

Run it as the node's user, and only during the game day.`,
		Example: "  holdfast chaos guard --data /var/lib/holdfast --listen 10.0.0.1:7790 --key chaos-key:...",
		RunE: func(c *cobra.Command, _ []string) error {
			ctx, stop := cli.UntilHangup(c.Context())
			defer stop()
			key, err := gameday.ParsePublic(public)
			if err != nil {
				return cli.Usagef("%w", err)
			}
			l, err := net.Listen("tcp", listen)
			if err != nil {
				return fmt.Errorf("listen for orders: %w", err)
			}
			g, err := gameday.Open(ctx, data, key)
			if err != nil {
				return errors.Join(err, l.Close())
			}
			const headerTimeout = 5 * time.Second
			srv := &http.Server{Handler: g.Handler(), ReadHeaderTimeout: headerTimeout}
			context.AfterFunc(ctx, func() { _ = srv.Close() })
			a.Note("the guardian of node %s hears orders at %s", g.Report().Node, l.Addr())
			err = srv.Serve(l)
			if errors.Is(err, http.ErrServerClosed) {
				err = nil
			}
			return errors.Join(err, g.Close())
		},
	}
	f := c.Flags()
	f.StringVar(&data, "data", "/var/lib/holdfast", "the node's data directory")
	f.StringVar(&listen, "listen", "127.0.0.1:7790", "host:port for orders")
	f.StringVar(&public, "key", "", "public key printed by 'chaos key'")
	_ = c.MarkFlagRequired("key")
	return c
}

// gameFlags are the flags of 'chaos gameday'.
type gameFlags struct {
	keyFile  string
	guards   []string
	on       string
	length   time.Duration // 0: not given
	scenario string
	seed     uint64
	out      string
	rate     float64
}

func chaosGamedayCmd(a *cli.App) *cobra.Command {
	var o gameFlags
	c := &cobra.Command{
		Use: "gameday pause|kill|--scenario SCENARIO|FILE", Short: "Inject a fault or run a scenario on a real cluster",
		Long: `Order a guardian to inject a fault into one node of a real cluster, and wait
until the node is healed and serving. Ctrl-C halts. A rejected order exits with
3.

With --scenario, run a whole scenario with the workload, checks and report of
'holdfast chaos run'. Only kill and pause are injected, on one node at a time;
other faults are reported as not exercised. The workload uses your usual address
and token settings, sends at most --rate requests per second, and submits only
tasks that fit no node and expire after a second. Ctrl-C, 'holdfast chaos halt'
or a terminal hangup heals all faults and ends the run.

` + chaosExitHelp,
		Example: `  holdfast chaos gameday pause --on leader --for 20s --key-file chaos.key --guard 10.0.0.1:7790,10.0.0.2:7790,10.0.0.3:7790
  holdfast chaos gameday --scenario leader-kill --key-file chaos.key --guard 10.0.0.1:7790,10.0.0.2:7790,10.0.0.3:7790`,
		Args: func(c *cobra.Command, args []string) error {
			if o.scenario == "" {
				return cli.ExactArgs(1)(c, args)
			}
			return cli.ExactArgs(0)(c, args)
		},
		ValidArgs: []string{string(gameday.Pause), string(gameday.Kill)},
		RunE: func(c *cobra.Command, args []string) error {
			for _, name := range []string{"seed", "out", "rate"} {
				if o.scenario == "" && c.Flags().Changed(name) {
					return cli.Usagef("--%s is for a scenario: give --scenario NAME, too", name)
				}
			}
			if o.scenario != "" && c.Flags().Changed("on") {
				return cli.Usagef("--on is for a single fault: a scenario defines its own targets")
			}
			ctx, stop := cli.UntilHangup(c.Context())
			defer stop()
			key, err := gameday.ReadKey(o.keyFile)
			if err != nil {
				return cli.Exit(run.CodeCouldNotRun, err)
			}
			if o.scenario != "" {
				return gameScenario(ctx, a, key, o, repeating(c, nil, "scenario", "for", "rate", "key-file", "guard", "profile", "addr", "socket"))
			}
			return gameFault(ctx, a, key, gameday.Action(args[0]), o)
		},
	}
	f := c.Flags()
	f.StringVar(&o.keyFile, "key-file", "", "file with the chaos key")
	f.StringSliceVar(&o.guards, "guard", nil, "guardians as host:port, one per node")
	f.StringVar(&o.on, "on", "follower", "leader, follower, or the ID of a node")
	f.DurationVar(&o.length, "for", 0, "maximum duration of a fault (default 10s), or of a scenario's fault phase (default from the scenario)")
	f.StringVar(&o.scenario, "scenario", "", "scenario to run: a built-in name or a file")
	f.Uint64Var(&o.seed, "seed", 0, "seed for the plan and workload (default from the scenario, otherwise random)")
	f.StringVar(&o.out, "out", "", "directory for the scenario's run (default a new one in the temporary directory)")
	f.Float64Var(&o.rate, "rate", 20, "maximum operations per second in the scenario's workload")
	_ = c.RegisterFlagCompletionFunc("scenario", completeScenarios)
	_ = c.MarkFlagRequired("key-file")
	_ = c.MarkFlagRequired("guard")
	return c
}

// gameFault breaks one node once.
func gameFault(ctx context.Context, a *cli.App, key ed25519.PrivateKey, what gameday.Action, o gameFlags) error {
	could := func(err error) error { return cli.Exit(run.CodeCouldNotRun, err) }
	cl, err := a.Connect()
	if err != nil {
		return could(err)
	}
	defer cl.Close()
	const usual = 10 * time.Second
	rep, err := gameday.Play(ctx, gameday.Game{
		Key: key, Guards: o.guards, Action: what, On: o.on, For: cmp.Or(o.length, usual),
		Status: func(ctx context.Context) (*client.ClusterStatus, error) { return cl.Cluster(ctx) },
		Tell:   a.Note,
	})
	if errors.Is(err, gameday.ErrNotVerified) {
		return cli.Exit(check.CodeNotHealed, err)
	}
	if err != nil {
		return could(err)
	}
	if err := a.Emit(rep, func() { printGame(a, rep) }); err != nil {
		return err
	}
	switch {
	case !rep.Healed:
		return cli.Silently(check.CodeNotHealed)
	case ctx.Err() != nil:
		return cli.Silently(run.CodeHalted)
	}
	return nil
}

func printGame(a *cli.App, r *gameday.Report) {
	took := time.Duration(r.TookMS) * time.Millisecond
	if r.Healed {
		fmt.Fprintf(a.Out, "%s of node %s ended because %s; it serves again after %s\n", r.Action, r.Node, r.Why, took)
		return
	}
	fmt.Fprintf(a.Out, "%s of node %s ended because %s; it was not seen to serve within %s: %s\n", r.Action, r.Node, r.Why, took, r.Error)
}
