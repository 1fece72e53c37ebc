package devices

import (
	"errors"
	"os"
	"slices"
	"testing"

	"holdfast/fsm"
)

func wantBusy(t *testing.T, p *Pool, wanted fsm.Devices) {
	t.Helper()
	if g, _, err := p.Take(new(int), wanted, fsm.UnitAdvice{}); !errors.As(err, new(*BusyError)) {
		t.Fatalf("got %+v, %v", g, err)
	}
}

func TestUnitIsFreeOnceItsSandboxHasGone(t *testing.T) {
	m := newMachine(t, "dev/a")
	p := m.pool("gpu=ROOT/dev/a")
	g, release := m.take(p, "gpu=1")
	wantBusy(t, p, "gpu=1") // its sandbox has yet to start
	m.claims = g.Devices.Claims
	release()
	wantBusy(t, p, "gpu=1")
	m.want(p, "gpu=1")

	m.now = m.now.Add(2 * lingerAfter)
	p.Refresh()
	m.want(p, "", "stuck in the driver")
	restarted := m.pool("gpu=ROOT/dev/a")
	wantBusy(t, restarted, "gpu=1")

	m.claims = nil
	m.take(restarted, "gpu=1")
	m.want(restarted, "gpu=1")
}

func TestTaskGetsAllOfItsUnitsOrNone(t *testing.T) {
	m := newMachine(t, "dev/gpu0", "dev/gpu1", "dev/kvm")
	p := m.pool("gpu=ROOT/dev/gpu*", "kvm=ROOT/dev/kvm")
	kvm, _ := m.take(p, "kvm=1")
	wantBusy(t, p, "gpu=2,kvm=1")
	if g, _ := m.take(p, "gpu=2"); pathsOf(g.Devices.Nodes) != "/dev/gpu0 /dev/gpu1" || !g.Devices.WritableProc || kvm.Devices.WritableProc {
		t.Errorf("they have %+v and %+v", g.Devices, kvm.Devices)
	}
	wantBusy(t, nil, "gpu=1")
}

func TestBatchKeepsItsUnit(t *testing.T) {
	m := newMachine(t, "dev/a")
	p := m.pool("gpu=ROOT/dev/a")
	first, releaseFirst, _ := p.Take("batch", "gpu=1", fsm.UnitAdvice{})
	second, releaseSecond, err := p.Take("batch", "gpu=1", fsm.UnitAdvice{})
	if err != nil || second != first {
		t.Fatalf("the second task of the batch got %v, %v", second, err)
	}
	if _, _, err := p.Take("batch", "gpu=1", fsm.UnitAdvice{Avoid: first.Names}); !errors.As(err, new(*BusyError)) {
		t.Errorf("the batch goes on with a failing unit: %v", err)
	}
	releaseFirst()
	wantBusy(t, p, "gpu=1")
	releaseSecond()
	m.take(p, "gpu=1")
}

func TestSharedSlots(t *testing.T) {
	m := newMachine(t, "dev/a", "dev/b")
	p := m.pool("gpu=ROOT/dev/?:slots=2")
	m.want(p, "gpu=4")
	for wanted, fits := range map[fsm.Devices]bool{"gpu=2": true, "gpu=3": false} {
		if got := (&fsm.Shape{Devices: wanted}).Fits(nil, p.Abilities()); got != fits {
			t.Errorf("%s fits two shared devices: %v", wanted, got)
		}
	}
	wantBusy(t, p, "gpu=3")
	var got []string
	for range 4 {
		g, _ := m.take(p, "gpu=1")
		got = append(got, pathsOf(g.Devices.Nodes))
	}
	if want := []string{"/dev/a", "/dev/b", "/dev/a", "/dev/b"}; !slices.Equal(got, want) {
		t.Errorf("they have %v", got)
	}
	wantBusy(t, p, "gpu=1")
}

func TestUnitThatHasGoneIsWithdrawn(t *testing.T) {
	m := newMachine(t, "dev/a", "dev/b")
	p := m.pool("gpu=ROOT/dev/?", "kvm=ROOT/dev/kvm")
	m.want(p, "gpu=2", "there is no such device")
	m.plug("dev/kvm")
	m.must(os.Remove(m.root + "/dev/a"))
	p.Refresh()
	m.want(p, "gpu=1,kvm=1", "gpu=ROOT/dev/a it has gone")
	m.plug("dev/a")
	p.Refresh()
	p.Refresh()
	if m.want(p, "gpu=2,kvm=1"); m.changes != 3 {
		t.Errorf("the node registered %d times", m.changes)
	}
}

func TestConfig(t *testing.T) {
	for _, line := range []string{"gpu", "gpu=", "/dev/kvm", "GPU=/dev/a", "gpu=dev/a/b", "gpu=/dev/../a", "gpu=/dev/[", "gpu=/dev/a:slots=0", "gpu=/dev/a:slots=x",
		"gpu=/dev/a:model=", "gpu=/dev/a:model=A 100", "kvm=/dev/a:model=b", "gpu-model-a=/dev/a"} {
		if (Config{Offers: []string{line}}).Validate() == nil {
			t.Errorf("accepted %q", line)
		}
	}
	if err := (Config{Offers: []string{"gpu=nvidia.com/gpu=1:0:slots=2", "gpu=/dev/dri/by-path/pci-0000:01:00.0-render"}}).Validate(); err != nil {
		t.Error(err)
	}
	for _, c := range []struct {
		percent int
		units   fsm.Devices
		want    int64
	}{{0, "gpu=1,kvm=1", 50}, {0, "kvm=1", 0}, {-1, "gpu=1", 0}, {20, "kvm=1", 20}} {
		if got := (Config{ReservePercent: c.percent}).reserveFor(c.units.Count("gpu") > 0); got != c.want {
			t.Errorf("%+v keeps %d%%", c, got)
		}
	}
}

func TestPickFollowsTheAdvice(t *testing.T) {
	m := newMachine(t, "dev/a", "dev/b", "dev/c", "dev/d")
	p := m.pool("gpu=ROOT/dev/[ab]", "gpu=ROOT/dev/c:model=rare", "gpu=ROOT/dev/d")
	advice := fsm.UnitAdvice{Avoid: []string{m.expand("gpu=ROOT/dev/a")}, Last: []string{m.expand("gpu=ROOT/dev/b")}, Awaited: "gpu-model-rare=1"}
	g, _, err := p.Take(1, "gpu=3", advice)
	m.must(err)
	if got := pathsOf(g.Devices.Nodes); got != "/dev/d /dev/c /dev/b" {
		t.Errorf("it has %s", got)
	}
	if _, _, err := p.Take(2, "gpu=1", advice); !errors.As(err, new(*BusyError)) {
		t.Errorf("with only the avoided unit free: %v", err)
	}
	m.take(p, "gpu=1")
}

func TestReserveOutlastsTheGPUs(t *testing.T) {
	m := newMachine(t, "dev/nvidia0")
	running := m.pool("a100=ROOT/dev/nvidia0")
	m.must(os.Remove(m.root + "/dev/nvidia0"))
	running.Refresh()
	for _, p := range []*Pool{running, m.pool("gpu=ROOT/dev/nvidia0"), m.pool("a100=nvidia.com/gpu")} {
		if offer := fsm.DeviceOfferOf(p.Abilities()); offer != (fsm.DeviceOffer{ReservePercent: gpuReservePercent, ReserveIsDefault: true}) {
			t.Errorf("%s: %+v", p.config.Offers, offer)
		}
	}
}

func TestReconfiguredPoolLeavesAWithdrawnUnitToItsHolder(t *testing.T) {
	m := newMachine(t, "dev/a", "dev/b")
	p := m.pool("gpu=ROOT/dev/a")
	_, release, err := p.Take("holder", "gpu=1", fsm.UnitAdvice{})
	m.must(err)
	for offer, keeps := range map[string]bool{"gpu=ROOT/dev/b": true, "gpu=ROOT/dev/?": false} {
		holders, err := p.Reconfigure(Config{Offers: []string{m.expand(offer)}})
		if err != nil || slices.Contains(holders, "holder") != keeps {
			t.Errorf("with %s, the holders of withdrawn units are %v (%v)", offer, holders, err)
		}
		wantBusy(t, p, "gpu=2")
	}
	_, err = p.Reconfigure(Config{})
	m.must(err)
	release()
	m.want(p, "") // and nothing is reported as gone
}
