package run

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast/chaos/gameday"
	"holdfast/chaos/scenario"
	"holdfast/chaos/workload"
	"holdfast/client"
)

// Real is a cluster that people use. It is broken by orders to the guardians beside
// its nodes, and loaded with nothing but tasks that no node can run and that expire.
type Real struct {
	Client *client.Client
	Token  string // for the load, which asks each node by itself
	Key    ed25519.PrivateKey
	Guards []string // addresses of the guardians
	Rate   float64  // most operations per second of the load, the prober's among them; more than 0
}

// real is such a cluster during a run.
type real struct {
	Real
	r     *runner
	pin   string // of its CA
	nodes []member
	busy  chan struct{} // holds one value while a fault is in force: guardians take one at a time
}

// member is a node of it. One without a guardian is loaded and never struck.
type member struct {
	workload.Target
	post *gameday.Post
}

// ordered finds the cluster and its guardians, and fits the scenario to them.
func (r *runner) ordered(ctx context.Context) error {
	f := &real{Real: *r.opt.Real, r: r, busy: make(chan struct{}, 1)}
	st, err := f.Client.Cluster(ctx)
	if err != nil {
		return fmt.Errorf("ask the cluster who its members are: %w", err)
	}
	posts, problems, err := gameday.Muster(ctx, f.Guards, st.ClusterID)
	if err != nil {
		return err
	}
	if len(posts) == 0 {
		return errors.Join(append([]error{errors.New("no guardian of this cluster answers; start one beside each node: holdfast chaos guard")}, problems...)...)
	}
	for _, p := range problems {
		r.tell("note", "", "%v", p)
	}
	f.pin = st.CAPin
	f.muster(st, posts)
	for _, n := range f.nodes {
		if n.post == nil {
			r.tell("note", "", "%s has no guardian, and is not affected", n.Name)
		}
	}
	r.field, r.others = f, &others{}

	not := r.scn.Only(scenario.Step.Ordered, r.opt.Seed)
	r.tap.Count(func(t *scenario.Tally) { t.NotExercised = not })
	r.scn.Workload.Tasks = map[string]int{"cheap": 1}
	gentle(&r.scn, len(f.nodes), f.Rate)
	r.tell("note", "", "a cluster of %d nodes that people use: %.3g operations per second, no tasks that run%s", len(f.nodes), f.Rate, listed("; not exercised: ", not))
	return nil
}

// muster fills in the nodes in the order of their names, which is the same in every
// run: the scenario's node(2) is the second.
func (f *real) muster(st *client.ClusterStatus, posts []gameday.Post) {
	named := map[string]bool{}
	for _, m := range st.Members {
		n := member{Target: workload.Target{Name: m.Name, ID: m.ID, Addr: m.Addr}}
		if n.Name == "" || named[n.Name] {
			n.Name = m.ID
		}
		named[n.Name] = true
		if i := slices.IndexFunc(posts, func(p gameday.Post) bool { return p.Node == m.ID }); i >= 0 {
			n.post = &posts[i]
		}
		f.nodes = append(f.nodes, n)
	}
	slices.SortFunc(f.nodes, func(a, b member) int { return strings.Compare(a.Name, b.Name) })
}

// gentle has clients and prober together ask no more often than a cluster that
// people use can bear. What counts as steady shrinks with them.
func gentle(scn *scenario.Scenario, nodes int, most float64) {
	w := &scn.Workload
	share := most / (w.Rate + float64(nodes)/w.Prober.Every.D().Seconds())
	if share >= 1 {
		return
	}
	w.Rate *= share
	w.Prober.Every = scenario.Duration(float64(w.Prober.Every) / share)
	w.Clients = min(w.Clients, 1+int(w.Rate)) // a client that seldom asks only holds connections
	scn.Steady.MinRate *= share
}

func (f *real) reach(cfg *workload.Config) error {
	cfg.Token, cfg.CAPin, cfg.Shared = f.Token, f.pin, true
	cfg.Name = "chaos-" + strings.ToLower(rand.Text()[:8]) // the cluster remembers the requests of earlier runs
	for _, n := range f.nodes {
		cfg.Nodes = append(cfg.Nodes, n.Target)
	}
	f.r.note("the tasks of this run have the label %s=%s", workload.RunLabel, cfg.Name)
	return nil
}

func (f *real) tend()                       {}
func (f *real) settled()                    {}
func (f *real) close(context.Context) error { return nil }
