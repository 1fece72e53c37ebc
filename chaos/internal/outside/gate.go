// Package outside has mocks of the services that a cluster depends on, and a Gate in front of
// each, at which faults are injected. It starts no goroutines, and its locks are leaves.
package outside

import (
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Rule is what a Gate does to some requests.
type Rule struct {
	Match  func(*http.Request) bool // nil matches all
	Delay  time.Duration
	Refuse http.HandlerFunc // if set, it responds in the service's place
}

// Gate passes requests on to a service, unless a Rule says otherwise.
type Gate struct {
	Service http.Handler

	mu    sync.Mutex
	rules []*Active
}

// Active is a Rule in force.
type Active struct {
	rule   Rule
	gate   *Gate
	struck atomic.Int64
}

// Set puts a rule in force, after those that already are.
func (g *Gate) Set(rule Rule) *Active {
	a := &Active{rule: rule, gate: g}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.rules = append(g.rules, a)
	return a
}

// Struck returns how many requests the rule has matched.
func (a *Active) Struck() int64 { return a.struck.Load() }

// Remove ends the rule.
func (a *Active) Remove() {
	a.gate.mu.Lock()
	defer a.gate.mu.Unlock()
	a.gate.rules = slices.DeleteFunc(a.gate.rules, func(other *Active) bool { return other == a })
}

func (g *Gate) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	g.mu.Lock()
	rules := slices.Clone(g.rules)
	g.mu.Unlock()
	respond := g.Service.ServeHTTP
	for _, a := range slices.Backward(rules) {
		if a.rule.Match != nil && !a.rule.Match(r) {
			continue
		}
		a.struck.Add(1)
		select {
		case <-time.After(a.rule.Delay):
		case <-r.Context().Done():
			return
		}
		if a.rule.Refuse != nil {
			respond = a.rule.Refuse
		}
	}
	respond(w, r)
}
