//go:build linux && !clientonly

package chaoscmd

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"math/rand/v2"

	"holdfast/chaos/run"
	"holdfast/chaos/scenario"
	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

// gameScenario runs a scenario on the cluster of this invocation.
func gameScenario(ctx context.Context, a *cli.App, key ed25519.PrivateKey, o gameFlags, repeat repeater) error {
	could := func(err error) error { return cli.Exit(run.CodeCouldNotRun, err) }
	scn, err := findScenario(o.scenario)
	if err != nil {
		return could(err)
	}
	if o.length > 0 {
		if err := scn.Lasting(scenario.Duration(o.length)); err != nil {
			return could(err)
		}
	}
	switch {
	case o.rate < 1:
		return cli.Usagef("--rate %v: the load needs at least one operation per second", o.rate)
	case !scn.Has(scenario.Gameday):
		return could(fmt.Errorf("scenario %s has no fault that guardians support (kill or pause on one node); see: holdfast chaos list", scn.Name))
	}
	for seed := scn.Seed; o.seed == 0; seed = rand.Uint64() {
		o.seed = seed
	}
	cfg, err := a.ClientConfig()
	if err != nil {
		return could(err)
	}
	if cfg.Session != nil {
		return could(errors.New("a game day needs an API token, because a node that is cut off refuses sessions: set HOLDFAST_TOKEN"))
	}
	if cfg.Token == "" {
		return could(errors.New("the workload connects to each node by address, so a socket is not enough: set HOLDFAST_ADDR and HOLDFAST_TOKEN, or pass --profile NAME"))
	}
	cl, err := client.New(cfg)
	if err != nil {
		return could(err)
	}
	defer cl.Close()
	if o.out == "" {
		o.out = newRunFolder(scn.Name+"-gameday", o.seed)
	}
	done, err := run.Register(o.out)
	if err != nil {
		return could(err)
	}
	defer done()
	a.Note("run %s on a real cluster with seed %d in %s", scn.Name, o.seed, o.out)
	res, err := run.Run(ctx, scn, run.Options{
		Seed: o.seed, Out: o.out, Tell: chaosProgress(a),
		Command: repeat(o.seed),
		Real:    &run.Real{Client: cl, Token: cfg.Token, Key: key, Guards: o.guards, Rate: o.rate},
	})
	if err != nil {
		return could(err)
	}
	if err := a.Emit(res, func() { printChaos(a, a.Out, res) }); err != nil {
		return err
	}
	return cli.Silently(res.Code)
}
