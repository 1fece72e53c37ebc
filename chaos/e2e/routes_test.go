package e2e

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast/chaos/cluster"
	"holdfast/chaos/suite"
	"holdfast/client"
)

const (
	// How many requests of a case are sent at once.
	someRequests = 48
	manyRequests = 400

	// floodTime is how long requests that wait for their turn get to pile up, after the first has been served.
	floodTime = time.Second
)

// routeCase is an expensive request that a route allows. In on and at the start of body, # becomes
// the number of the request.
type routeCase struct {
	action string
	on     string // the values of the path's parameters, with a space between them
	query  string
	body   string
	media  string // of the body; default JSON
	count  int    // default someRequests
	status int    // that at least one request must get; default any success
}

// route is an entry of the registry.
type route struct{ method, path string }

// servedRoutes returns a node's routes by their actions.
func servedRoutes(t *testing.T, ctx context.Context, c *cluster.Cluster) map[string]route {
	a, err := dialRaw(t, c, c.Nodes[0]).do(ctx, "GET", "/openapi.json", nil)
	loginOK(t, err)
	var doc struct {
		Paths map[string]map[string]struct{ OperationID string }
	}
	loginOK(t, json.Unmarshal(a.body, &doc))
	routes := map[string]route{}
	for path, methods := range doc.Paths {
		for method, op := range methods {
			routes[op.OperationID] = route{strings.ToUpper(method), path}
		}
	}
	return routes
}

var pathParameter = regexp.MustCompile(`\{[^}]*\}`)

// flooder sends a tenant's requests, and reads nothing of a successful response but its headers.
type flooder struct {
	addr, token string
	shared      *http.Transport
	separate    *http.Transport // a body that waits would use up the window of a shared connection
}

func (f *flooder) send(ctx context.Context, r route, c routeCase, number int) (*http.Response, error) {
	numbered := func(text string) string { return strings.ReplaceAll(text, "#", fmt.Sprint(number)) }
	values := strings.Fields(numbered(c.on))
	path := pathParameter.ReplaceAllStringFunc(r.path, func(string) string {
		if len(values) == 0 {
			return "x"
		}
		value := values[0]
		values = values[1:]
		return value
	})
	split := min(len(c.body), 64) // the requests share the rest
	start, rest := numbered(c.body[:split]), c.body[split:]
	req, err := http.NewRequestWithContext(ctx, r.method, "https://"+f.addr+path, nil)
	if err != nil {
		return nil, err
	}
	req.URL.RawQuery = c.query
	req.Header.Set("Authorization", "Bearer "+f.token)
	req.Header.Set("Accept", "application/json, text/event-stream")
	if strings.HasPrefix(path, "/e2b/") {
		req.Header = http.Header{"X-Api-Key": {f.token}}
	}
	if c.body != "" {
		req.Header.Set("Content-Type", cmp.Or(c.media, "application/json"))
		req.Body = io.NopCloser(io.MultiReader(strings.NewReader(start), strings.NewReader(rest)))
		req.ContentLength = int64(len(start) + len(rest))
	}
	if len(c.body) > 16<<10 {
		return f.separate.RoundTrip(req)
	}
	return f.shared.RoundTrip(req)
}

// errNoShare says that a flood got nothing but refusals, some of them for the tenant's share.
var errNoShare = errors.New("the tenant's share was in use")

// floodWithShare repeats a flood while the server still works on the requests that the last one gave up.
func (f *flooder) floodWithShare(ctx context.Context, r route, c routeCase, meanwhile func()) error {
	var outcome error
	timeout := cluster.Until(ctx, "the tenant's share", func(context.Context) error {
		outcome = f.flood(ctx, r, c, meanwhile)
		if errors.Is(outcome, errNoShare) {
			return outcome
		}
		return nil
	})
	return cmp.Or(timeout, outcome)
}

// flood sends all requests of a case, and calls meanwhile while they are open.
func (f *flooder) flood(ctx context.Context, r route, c routeCase, meanwhile func()) error {
	ctx, cancel := context.WithCancel(ctx)
	var requests sync.WaitGroup
	defer requests.Wait()
	defer cancel()
	count := cmp.Or(c.count, someRequests)
	refusals := make(chan string, count) // "" for the status that is wanted
	for number := range count {
		requests.Go(func() {
			resp, err := f.send(ctx, r, c, number)
			if err != nil {
				refusals <- fmt.Sprintf("%.200v", err)
				return
			}
			defer resp.Body.Close()
			if resp.StatusCode == c.status || c.status == 0 && resp.StatusCode < 300 {
				refusals <- ""
				<-ctx.Done()
				return
			}
			text, _ := io.ReadAll(io.LimitReader(resp.Body, 400))
			refusals <- fmt.Sprintf("%d %s", resp.StatusCode, text)
		})
	}
	seen := map[string]bool{}
	var enough <-chan time.Time
	for range count {
		select {
		case refusal := <-refusals:
			if refusal == "" && enough == nil {
				enough = time.After(floodTime)
				meanwhile()
			}
			seen[refusal] = true
		case <-enough:
			return nil
		}
	}
	if enough == nil {
		distinct := slices.Sorted(maps.Keys(seen))
		if strings.HasPrefix(distinct[0], "429 ") {
			return fmt.Errorf("%w: %s", errNoShare, distinct[0])
		}
		return fmt.Errorf("no request got as far as the case means it to: %q", distinct[:min(len(distinct), 2)])
	}
	return nil
}

// startSmallServer starts a server and a worker of size 1, without limits on the rate of requests.
func startSmallServer(t *testing.T, ctx context.Context) *cluster.Cluster {
	env := []string{"GOGC=100", "HOLDFAST_LEASE=14s", "HOLDFAST_MEMORY_BYTES=4294967296", "HOLDFAST_SANDBOX_EGRESS_ALLOW=127.0.0.1/32"}
	cpus := []string{"HOLDFAST_CPU_MILLIS=-1", "HOLDFAST_CPU_MILLIS=8000"}
	c := start(t, ctx, cluster.Options{Nodes: 1, Env: env, Wrap: func(i int, cmd *exec.Cmd) { cmd.Env = append(cmd.Env, cpus[i]) }})
	_, err := c.GrowWorker(ctx)
	loginOK(t, err)
	admin := dial(t, c, c.Nodes[0])
	for _, name := range []string{"greedy", "modest"} {
		_, err := admin.CreateNamespace(ctx, client.NamespaceRequest{Name: name})
		loginOK(t, err)
	}
	for _, class := range []string{"general", "auth", "mcp", "files", "workspace", "follow_up"} {
		_, err := admin.SetSetting(ctx, "rate_limit."+class, 0)
		loginOK(t, err)
	}
	_, err = admin.SetSetting(ctx, "previews.domain", "preview.test")
	loginOK(t, err)
	return c
}

// requireCases fails for each route that has no case.
func requireCases(t *testing.T, routes map[string]route, cases []routeCase) {
	for action, r := range routes {
		if !slices.ContainsFunc(cases, func(c routeCase) bool { return c.action == action }) {
			t.Errorf("%s %s has no case: add the most expensive request for %q to routeCases", r.method, r.path, action)
		}
	}
}

// TestEveryRouteHasACase tells with every change what TestEveryRouteKeepsToItsShare would tell before a release.
func TestEveryRouteHasACase(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	ctx := bounded(t)
	routes := servedRoutes(t, ctx, start(t, ctx, cluster.Options{Nodes: 1}))
	if len(routes) == 0 {
		t.Fatal("the node describes no routes")
	}
	requireCases(t, routes, routeCases(&routeFixture{largeTasks: []string{"t1"}}))
}

// guards P10: many of each route's most expensive request, at once, keep the nodes within
// their stated memory, and another tenant is served meanwhile. A new route needs a case in routeCases.
func TestEveryRouteKeepsToItsShare(t *testing.T) {
	suite.Mark(t, suite.Full)
	floodRoutes(t, func(string) bool { return true })
}

// guards P10: the same for one route with large responses, and one whose bodies grow when they are decoded.
func TestCostliestRoutesKeepToTheirShare(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	floodRoutes(t, func(action string) bool { return action == "list-tasks" || action == "decode-job-file" })
}

func floodRoutes(t *testing.T, chosen func(action string) bool) {
	if raceBuild {
		t.Skip("the race detector multiplies a node's memory")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()
	c := startSmallServer(t, ctx)
	server := c.Nodes[0]
	greedy, modest := newTenant(t, ctx, c, "greedy", "admin"), newTenant(t, ctx, c, "modest", "submitter")
	fixture := newRouteFixture(t, greedy)
	_, err := dial(t, c, server).SetPolicy(ctx, fmt.Sprintf(`permit (principal, action == Action::"connect", resource in Host::%q);
permit (principal, action == Action::"upload", resource);`, fixture.bucketHost))
	loginOK(t, err)
	routes, cases := servedRoutes(t, ctx, c), routeCases(fixture)
	requireCases(t, routes, cases)

	f := &flooder{addr: server.Addr, token: greedy.token, shared: slowTransport(t, server), separate: slowTransport(t, server)}
	f.separate.ForceAttemptHTTP2, f.separate.DisableKeepAlives = false, true
	for _, one := range cases {
		if !chosen(one.action) {
			continue
		}
		t.Run(one.action, func(t *testing.T) {
			r, served := routes[one.action]
			if !served {
				t.Fatal("no route has this action")
			}
			ctx, cancel := context.WithTimeout(ctx, time.Minute)
			var guard sync.WaitGroup
			guard.Go(func() { capMemory(t, ctx, c.Nodes) })
			err := f.floodWithShare(ctx, r, one, func() {
				if err := modest.submitAndCancel(ctx); err != nil {
					t.Errorf("the other tenant: %v", err)
				}
			})
			cancel()
			guard.Wait()
			if err != nil {
				t.Error(err)
			}
			checkPeaks(t, t.Context(), c)
		})
	}
	loginOK(t, modest.runTask())
}

// mappedMiB returns how much of a node's memory is file cache, which the kernel can take back:
// its program, and the Raft log that earlier cases have filled.
func mappedMiB(n *cluster.Node) (mib int) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID())) // an ended process has none
	_, rest, _ := strings.Cut(string(status), "RssFile:")
	_, _ = fmt.Sscan(rest, &mib)
	return mib >> 10
}

// checkPeaks judges the nodes' memory since its last call. It restarts a node that has taken too
// much, so that the next case is judged on its own.
func checkPeaks(t *testing.T, ctx context.Context, c *cluster.Cluster) {
	for i, name := range []string{"server", "worker"} {
		n := c.Nodes[i]
		mapped := mappedMiB(n)
		peak := peakMiB(n) - mapped
		t.Logf("the %s held at most %d MiB, and has %d MiB of files mapped", name, peak, mapped)
		if peak > 0 && peak <= nodeProcessMiB {
			const resetPeak = "5"
			loginOK(t, os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", n.PID()), []byte(resetPeak), 0))
			continue
		}
		t.Errorf("the %s has ended or took too much: %d MiB, want up to %d", name, peak, nodeProcessMiB)
		_ = n.Kill() // it may have ended
		restart(t, ctx, c, n)
	}
}

// submitAndCancel makes requests with a body and a response that are large enough to be charged.
func (n *tenant) submitAndCancel(ctx context.Context) error {
	spec := parked()
	spec.Command = append(spec.Command, strings.Repeat("x", 32<<10))
	task, err := n.Submit(ctx, spec)
	if err == nil {
		_, err = n.Get(ctx, task.ID)
	}
	if err == nil {
		_, err = n.Cancel(ctx, task.ID)
	}
	return err
}
