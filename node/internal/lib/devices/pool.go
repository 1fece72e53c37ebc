package devices

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/lib/outcome"
)

const (
	// scanEvery is how soon a unit that has gone or come is noticed.
	scanEvery = 5 * time.Second
	// lingerAfter is how long the processes of an ended attempt may keep a unit before it is withdrawn.
	lingerAfter = 10 * time.Second
)

// Offering has a unit, a line of the configuration or a spec's file as its subject.
var Offering = outcome.Define(outcome.Activity{
	Code:    "device_withdrawn",
	Summary: "Some devices{subjects} cannot be offered on {nodes}. Their other devices are not affected.",
	Next:    "Run 'holdfast doctor devices' there. A device is offered again as soon as it is back; to give one up, take it out of the configuration and run 'holdfast reload'.",
})

var findingUVM = outcome.Define(outcome.Activity{
	Code:    "nvidia_uvm_missing",
	Summary: "CUDA cannot start in the sandboxes of {nodes}: their GPUs come without " + uvmPath + ".",
	Next:    "Run '" + makeNVIDIANodes + "' there as root, and at every boot. If a CDI spec lacks that file, then generate the spec again.",
})

// Node is what a Pool needs of its node.
type Node struct {
	// Claims is sandbox.Runtime.DeviceClaims.
	Claims func() ([]string, error)
	// CanPinOOMScore is that of the sandbox.Runtime.
	CanPinOOMScore bool
	// Changed is called when Pool.Abilities has changed. It must not block.
	Changed  func()
	Outcomes *outcome.Tracker
	Log      hclog.Logger
	Now      func() time.Time
}

// Pool holds a node's units. A nil Pool has none.
type Pool struct {
	node      Node
	abilities atomic.Pointer[[]string]

	mu       sync.Mutex
	config   Config
	offers   []offer
	leases   map[any]*lease       // by holder
	released map[string]time.Time // by claim
	seen     map[string]bool      // the names of all units since the node started
	faults   map[string]string    // the latest, by subject
	models   map[string]string    // by the name of the unit
	hasGPUs  bool                 // also while they are withdrawn
}

// lease is a Grant that some attempts have.
type lease struct {
	grant    *Grant
	attempts int
}

// NewPool looks for the configured devices. It returns nil if none is configured.
func NewPool(config Config, node Node) (*Pool, error) {
	offers, err := config.offers()
	if err != nil || len(offers) == 0 {
		return nil, err
	}
	p := &Pool{config: config, offers: offers, node: node, leases: map[any]*lease{}, released: map[string]time.Time{}, seen: map[string]bool{}}
	p.hasGPUs = slices.ContainsFunc(offers, offer.isForGPUs)
	p.Refresh()
	return p, nil
}

// Reconfigure offers other devices, and returns the holders that keep a unit which is no longer among them.
// A nil Pool stays empty.
func (p *Pool) Reconfigure(config Config) (holders []any, _ error) {
	offers, err := config.offers()
	if err != nil || p == nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	config.root = p.config.root
	if !slices.Equal(offers, p.offers) {
		p.hasGPUs = slices.ContainsFunc(offers, offer.isForGPUs)
		p.seen, p.models = map[string]bool{}, nil
	}
	p.config, p.offers = config, offers
	var claims []string
	for _, s := range p.refresh() {
		claims = append(claims, s.claims...)
	}
	isWithdrawn := func(claim string) bool { return !slices.Contains(claims, claim) }
	for holder, l := range p.leases {
		if slices.ContainsFunc(l.grant.Devices.Claims, isWithdrawn) {
			holders = append(holders, holder)
		}
	}
	return holders, nil
}

// Run follows the devices until ctx ends.
func (p *Pool) Run(ctx context.Context) {
	for p != nil {
		select {
		case <-time.After(scanEvery):
			p.Refresh()
		case <-ctx.Done():
			return
		}
	}
}

// Abilities returns the node's fsm.DeviceOffer.
func (p *Pool) Abilities() []string {
	if p == nil {
		return nil
	}
	return *p.abilities.Load()
}

// Refresh looks at the devices again.
func (p *Pool) Refresh() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refresh()
}

// stock is a unit that is offered, with the number of sandboxes that have it.
type stock struct {
	*unit
	users int
}

// refresh requires mu.
func (p *Pool) refresh() (offered []stock) {
	inv := scan(p.offers, p.config)
	p.noteGone(&inv)
	p.nameModels(&inv)
	p.hasGPUs = p.hasGPUs || slices.ContainsFunc(inv.units, (*unit).isGPU)
	claims, err := p.node.Claims()
	if err != nil {
		inv.fail("all", err)
		inv.units = nil
	}
	var leased []string
	for _, l := range p.leases {
		leased = append(leased, l.grant.Devices.Claims...)
	}
	for _, u := range inv.units {
		attempts, sandboxes := u.countIn(leased), u.countIn(claims)
		lingers := attempts == 0 && sandboxes >= u.slots && p.node.Now().Sub(p.released[u.claims[0]]) > lingerAfter
		if lingers {
			inv.fail(u.name, errors.New("a sandbox that is not one of this node's attempts has it: its processes may be stuck in the driver"))
			continue
		}
		offered = append(offered, stock{u, max(attempts, sandboxes)})
	}
	p.report(inv.faults)
	p.checkCUDA(inv.units)
	offer := offerOf(offered)
	offer.ReservePercent = p.config.reserveFor(p.hasGPUs)
	offer.ReserveIsDefault = offer.ReservePercent > 0 && p.config.ReservePercent == 0
	p.announce(offer)
	return offered
}

func offerOf(offered []stock) (o fsm.DeviceOffer) {
	for _, s := range offered {
		for kind := range s.kinds().All() {
			o.Units = o.Units.With(kind, min(o.Units.Count(kind)+int64(s.slots), fsm.MaxNodeDevices))
			o.PerTask = o.PerTask.With(kind, min(o.PerTask.Count(kind)+1, fsm.MaxTaskDevices))
		}
		if s.kind != client.GPU && s.isGPU() {
			o.OtherGPUs = o.OtherGPUs.With(s.kind, o.Units.Count(s.kind))
		}
	}
	return o
}

// nameModels asks a driver only until it has told, because that may wake the GPU.
func (p *Pool) nameModels(inv *inventory) {
	byUnit := map[string]string{}
	var distinct []string
	for _, u := range inv.units {
		u.model = cmp.Or(u.model, p.models[u.name])
		if u.model == "" && u.kind == client.GPU {
			u.model = inv.host.modelOf(u.nodes)
		}
		if u.model == "" {
			continue
		}
		byUnit[u.name] = u.model
		distinct = appendNew(distinct, []string{u.model})
		if slices.Index(distinct, u.model) >= maxModels {
			u.model = ""
		}
	}
	p.models = byUnit
}

func (p *Pool) checkCUDA(units []*unit) {
	var missing error
	if at := slices.IndexFunc(units, (*unit).lacksUVM); at >= 0 {
		missing = errors.New(units[at].name + " lacks " + uvmPath)
	}
	p.node.Outcomes.Report(findingUVM, "", missing)
}

// countIn returns how often a list has the unit.
func (u *unit) countIn(claims []string) (count int) {
	for _, own := range u.claims {
		times := 0
		for _, claim := range claims {
			if claim == own {
				times++
			}
		}
		count = max(count, times)
	}
	return count
}

// noteGone adds a fault for each earlier unit that a scan has not even come across.
func (p *Pool) noteGone(inv *inventory) {
	for _, u := range inv.units {
		p.seen[u.name] = true
	}
	for _, name := range slices.Sorted(maps.Keys(p.seen)) {
		found := slices.ContainsFunc(inv.units, func(u *unit) bool { return u.name == name })
		if !found && !slices.ContainsFunc(inv.faults, func(f Fault) bool { return f.Subject == name }) {
			inv.fail(name, errors.New("it has gone"))
		}
	}
}

func (p *Pool) report(faults []Fault) {
	now := map[string]string{}
	for _, f := range faults {
		now[f.Subject] = f.Err.Error()
		if p.faults[f.Subject] != now[f.Subject] {
			p.node.Log.Warn("a device is not offered", "device", f.Subject, "error", f.Err)
		}
		p.node.Outcomes.Report(Offering, f.Subject, f.Err)
	}
	p.node.Outcomes.Retain(Offering, slices.Collect(maps.Keys(now))...)
	p.faults = now
}

func (p *Pool) announce(offer fsm.DeviceOffer) {
	abilities := offer.Abilities()
	if before := p.abilities.Swap(&abilities); before == nil || !slices.Equal(*before, abilities) {
		p.node.Log.Info("offering devices", "units", offer.Units)
		p.node.Changed()
	}
}

// Take gives a holder some units until release is called, once. Those who name the same holder
// meanwhile get the same units.
func (p *Pool) Take(holder any, wanted fsm.Devices, advice fsm.UnitAdvice) (g *Grant, release func(), err error) {
	if p == nil { // the node has restarted without devices
		return nil, nil, &BusyError{Kind: fsm.Devices("").Lacks(wanted)}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leases[holder] == nil {
		units, err := pick(p.refresh(), wanted, advice)
		if err != nil {
			return nil, nil, err
		}
		p.leases[holder] = &lease{grant: newGrant(p.config.root, units, p.node.CanPinOOMScore)}
	}
	if err := p.leases[holder].grant.check(advice); err != nil {
		return nil, nil, err
	}
	p.leases[holder].attempts++
	return p.leases[holder].grant, func() { p.release(holder) }, nil
}

func (p *Pool) release(holder any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.leases[holder]
	l.attempts--
	if l.attempts > 0 {
		return
	}
	delete(p.leases, holder)
	for _, claim := range l.grant.Devices.Claims {
		p.released[claim] = p.node.Now()
	}
}
