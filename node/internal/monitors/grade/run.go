package grade

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/framework/auth"
	"holdfast/node/internal/security/events"
	"holdfast/transport/pki"
)

const (
	home      = fsm.GradeNamespace // the namespace of the checks, and the name of their tokens
	neighbour = fsm.OtherGradeNamespace

	// Together, under two minutes.
	runTimeout     = 95 * time.Second
	cleanupTimeout = 15 * time.Second
	storeTimeout   = 5 * time.Second

	parallelChecks = 8
)

var temporaryUser = lazyregexp.New(`^holdfast-grade-[a-z2-7]{26}$`)

// Reserved reports whether a namespace belongs to the grade.
func Reserved(namespace string) bool { return namespace == home || namespace == neighbour }

// run is what the checks of one assessment share.
type run struct {
	*Service
	routes       []string // "METHOD /path", as registered
	secret, pin  string
	admin        client.NewToken
	reachable    []string // addresses of the servers that expect probes, this one first
	unreachable  []string // names of the others
	tls          *tls.Config
	connections  *http.Transport
	addressesOut atomic.Uint32
	after        func(time.Duration) <-chan time.Time
}

// Run assesses the cluster and stores the result. An interrupted run stores nothing.
func (s *Service) Run(ctx context.Context, principal string, routes []string) (g client.SecurityGrade, err error) {
	self, _ := s.host.State.Node(fsm.NodeID(s.host.NodeID))
	g = client.SecurityGrade{Time: s.host.Now().UTC(), Principal: principal, Node: nameOf(self)}
	limited, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	r := &run{Service: s, routes: routes, secret: rand.Text(), after: time.After}
	lease := fsm.GradeRun{Run: digest(r.secret)}
	if err := s.propose(limited, fsm.CmdStartGrade, lease); err != nil {
		return g, err
	}
	g.ID = fsm.LatestGrade(s.host.State).ID
	if err = r.prepare(limited); err == nil {
		g.Checks = r.checkAll(limited)
		score(&g)
	}
	if err := r.close(ctx); err != nil {
		g.Warning = "some temporary objects remain until the next run: " + clip(err.Error())
		s.host.Log.Warn("the security grade could not clean up", "error", err)
	}
	g.Duration = client.Duration(s.host.Now().Sub(g.Time).Round(time.Millisecond))
	if err = cmp.Or(err, ctx.Err()); err == nil {
		lease.Report, err = json.Marshal(g)
	}
	storing, cancel := context.WithTimeout(context.WithoutCancel(ctx), storeTimeout)
	defer cancel()
	return g, cmp.Or(err, s.propose(storing, fsm.CmdFinishGrade, lease))
}

func (s *Service) propose(ctx context.Context, t fsm.CommandType, body any) error {
	_, err := s.host.Propose(ctx, "node:"+s.host.NodeID, t, body)
	return err
}

func nameOf(n fsm.NodeView) string { return cmp.Or(n.Name, string(n.ID)) }

func (r *run) prepare(ctx context.Context) (err error) {
	r.pin = r.local.CAPin()
	if r.tls, err = client.TLSConfig(r.pin, nil); err != nil {
		return err
	}
	r.tls.ServerName = pki.ServerName
	r.connections = &http.Transport{TLSClientConfig: r.tls.Clone(), MaxIdleConnsPerHost: parallelChecks, ExpectContinueTimeout: 10 * time.Second}
	if err := r.findServers(ctx); err != nil {
		return err
	}
	id, secret, err := auth.NewToken(rand.Reader)
	if err != nil {
		return err
	}
	r.admin = client.NewToken{Token: client.Token{ID: id}, Secret: auth.FormatToken(id, secret)}
	token := fsm.CreateToken{ID: id, Name: home, Role: fsm.RoleAdmin, Hash: secret.Hash(), Expires: r.host.Now().Add(fsm.GradeLease).UnixNano()}
	r.host.AuditLog.Note("node:"+r.host.NodeID, "", "grade.start", "token:"+id, "ok")
	if err := r.propose(ctx, fsm.CmdCreateToken, token); err != nil {
		return err
	}
	if err := r.sweep(ctx); err != nil {
		return fmt.Errorf("remove what an interrupted grade left: %w", err)
	}
	return cmp.Or(r.propose(ctx, fsm.CmdPutNamespace, fsm.PutNamespace{Name: home}), r.propose(ctx, fsm.CmdPutNamespace, fsm.PutNamespace{Name: neighbour}))
}

// findServers announces the run. A server that misses this would raise alerts, so it gets no probes.
func (r *run) findServers(ctx context.Context) error {
	marks := events.Probes{Namespaces: []string{home, neighbour}, TTL: fsm.GradeLease}
	for n := range uint32(addresses) {
		marks.Sources = append(marks.Sources, address(r.secret, n).String())
	}
	ready, _ := events.Gather(ctx, r.host, methodExpect, marks, 5*time.Second, func(ctx context.Context) (bool, error) { return true, r.expect(ctx, marks) })
	if !ready[r.host.NodeID] {
		return errors.New("this server could not prepare for the grade")
	}
	r.reachable = []string{r.local.Addr()}
	for _, n := range events.Nodes(r.host) {
		if !ready[string(n.ID)] {
			r.unreachable = append(r.unreachable, nameOf(n))
		} else if string(n.ID) != r.host.NodeID {
			r.reachable = append(r.reachable, n.Addr)
		}
	}
	return nil
}

func (r *run) checkAll(ctx context.Context) []client.GradeCheck {
	var pending []func() client.GradeCheck
	var group errgroup.Group
	group.SetLimit(parallelChecks)
	for _, category := range categories {
		for _, c := range category.checks {
			result := sync.OnceValue(func() client.GradeCheck { return r.newProbe(ctx).check(category.id, c) })
			pending = append(pending, result)
			group.Go(func() error { result(); return nil })
		}
	}
	_ = group.Wait() // failures are in the results
	results := make([]client.GradeCheck, len(pending))
	for i, result := range pending {
		results[i] = result()
	}
	return results
}

func (r *run) close(ctx context.Context) error {
	if r.admin.ID == "" {
		return nil
	}
	defer r.connections.CloseIdleConnections()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	return errors.Join(r.sweep(ctx), r.propose(ctx, fsm.CmdRevokeToken, fsm.RevokeToken{ID: r.admin.ID}))
}

// sweep deletes the objects of this and earlier runs, except this run's admin token.
func (r *run) sweep(ctx context.Context) error {
	return catch(func() {
		p, state := r.newProbe(ctx), r.host.State
		admin := p.client(r.admin.Secret, "")
		try(r.host.Barrier(ctx))
		for _, t := range state.Tokens() {
			if t.Name == home && t.ID != r.admin.ID && t.Expires != 0 && t.Expires-t.CreatedAt < int64(2*fsm.GradeLease) {
				try(admin.RevokeToken(ctx, t.ID))
			}
		}
		for _, u := range fsm.Users.List(state, home) {
			if temporaryUser.MatchString(u.Name) {
				try(admin.DeleteUser(ctx, u.Name))
			}
		}
		for _, ns := range slices.DeleteFunc(fsm.Namespaces.List(state, home), func(n fsm.Namespace) bool { return !Reserved(n.Name) }) {
			inside := p.client(r.admin.Secret, ns.Name)
			for t, err := range inside.List(ctx, client.ListFilter{States: []string{"queued", "running"}}) {
				try(err)
				_, _ = inside.Cancel(ctx, t.ID) // it may have just ended; DeleteNamespace reports any other failure
			}
			for _, secret := range must(inside.Secrets(ctx)).Secrets {
				try(inside.DeleteSecret(ctx, secret.Name))
			}
			try(admin.DeleteNamespace(ctx, ns.Name))
		}
	})
}
