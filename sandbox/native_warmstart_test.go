package sandbox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"
)

// The helper start asks suits what to expect, so the responses are written out here.
func TestWhichSpecsCanStartWarm(t *testing.T) {
	grant := func(m Mount) []Mount { return []Mount{{Target: "/first"}, m} }
	for name, c := range map[string]struct {
		spec Spec
		warm bool
	}{
		"plain":                  {Spec{}, true},
		"cgroup limits":          {Spec{Limits: Limits{MemoryBytes: 1 << 30, CPUMillis: 10, PIDs: 5, TmpBytes: 4096}}, true},
		"IO weight":              {Spec{Limits: Limits{IOWeight: 1}}, false},
		"read rate":              {Spec{Limits: Limits{IOReadBPS: 1}}, false},
		"write rate":             {Spec{Limits: Limits{IOWriteBPS: 1}}, false},
		"open files":             {Spec{Limits: Limits{OpenFiles: 1}}, false},
		"watches":                {Spec{Limits: Limits{Watches: 1}}, false},
		"loopback":               {Spec{Network: NetworkLoopback}, true},
		"no network":             {Spec{Network: NetworkNone}, false},
		"read-only attachment":   {Spec{Attachments: []Attachment{{}}}, true},
		"writable attachment":    {Spec{Attachments: []Attachment{{}, {Volume: &Volume{}}}}, false},
		"read-only grant":        {Spec{Mounts: grant(Mount{Target: "/in"})}, true},
		"writable grant":         {Spec{Mounts: grant(Mount{Target: "/tmpx", Writable: true})}, false},
		"writable grant in /tmp": {Spec{Mounts: grant(Mount{Target: "/tmp/x", Writable: true})}, true},
		"host user":              {Spec{Mounts: grant(Mount{Target: "/tmp/x", HostUser: User{1, 1}})}, false},
		"scratch":                {Spec{Scratch: &Scratch{Target: "/s"}}, false},
		"scratch in /tmp":        {Spec{Scratch: &Scratch{Target: "/tmp/s"}}, true},
		"volume":                 {Spec{Volume: &Volume{}}, false},
		"input file":             {Spec{StdinFile: os.Stdin}, false},
		"overlay":                {Spec{Overlay: &Overlay{}}, false},
		"user":                   {Spec{User: &User{}}, false},
		"devices":                {Spec{Devices: &Devices{}}, false},
		"account":                {Spec{Account: &HostAccount{}}, false},
	} {
		if warm := suits(c.spec) && !newSandbox(nil, c.spec).noWarm; warm != c.warm {
			t.Errorf("%s: can start warm: %t", name, warm)
		}
	}
}

func TestWatchesAloneAreRaisedBesideAPool(t *testing.T) {
	r := poolRuntime(t, 0, 1)
	awaitWarm(t, r, Spec{})
	spec := shell("cat /proc/sys/user/max_inotify_watches")
	spec.Limits.Watches = 1234
	wantOutput(t, runSpec(t, r, spec), "1234\n")
}

// The spare init has an empty secrets mount, which would be hidden or out of order beside any other.
func TestSpareInitIsOnlyForSecretsAlone(t *testing.T) {
	secrets := []Secret{{Name: "key"}}
	for name, c := range map[string]struct {
		spec            Spec
		spare, attaches bool
	}{
		"nothing":           {Spec{}, false, false},
		"secrets":           {Spec{Secrets: secrets}, true, true},
		"a grant":           {Spec{Mounts: []Mount{{}}}, false, true},
		"an attachment":     {Spec{Attachments: []Attachment{{}}}, false, true},
		"scratch":           {Spec{Scratch: &Scratch{Target: "/tmp/s"}}, false, true},
		"an image":          {Spec{RootFS: "/image"}, false, true},
		"and a grant":       {Spec{Secrets: secrets, Mounts: []Mount{{}}}, false, true},
		"and an attachment": {Spec{Secrets: secrets, Attachments: []Attachment{{}}}, false, true},
		"and scratch":       {Spec{Secrets: secrets, Scratch: &Scratch{Target: "/tmp/s"}}, false, true},
		"and an image":      {Spec{Secrets: secrets, RootFS: "/image"}, false, true},
		"its own CAs":       {Spec{Secrets: []Secret{{Name: JavaTrustStoreSecret}}}, false, true},
	} {
		p := &pool{}
		p.take(c.spec)
		if spare, attaches := p.demand.raised(), !c.spec.hasNothingToAttach(); spare != c.spare || attaches != c.attaches {
			t.Errorf("%s: wants the spare: %t, attaches something: %t", name, spare, attaches)
		}
		for range spareDecays {
			p.demand.relax()
		}
		if p.demand.raised() {
			t.Errorf("%s: the spare is wanted for ever", name)
		}
	}
}

// guards P7
func TestWarmInitOfAnOwnerGoesToNobodyElse(t *testing.T) {
	r := testRuntime(t, 0)
	for _, c := range []struct {
		left, asks string
		taken      bool
	}{{"", "ada", true}, {"ada", "ada", true}, {"ada", "bob", false}, {"ada", "", false}} {
		init, err := r.newInit(t.Context(), newID(), Spec{Limits: defaultShape})
		mustDo(t, err)
		init.owner = c.left
		p, ready := &pool{rt: r}, make(chan *initProcess, 1)
		ready <- init
		got := p.takeFrom(ready, c.asks)
		if (got != nil) != c.taken {
			t.Errorf("%q gets the init of %q: %t", c.asks, c.left, !c.taken)
		}
		if got != nil {
			got.dispose()
		}
		p.dying.Wait()
	}
}

func TestPoolCopiesOnlyLimitsThatItCanChange(t *testing.T) {
	want := Limits{MemoryBytes: 16 << 20, CPUMillis: 100, MaxCPUMillis: 200, PIDs: 3, TmpBytes: 4096}
	asked := want
	asked.OpenFiles, asked.Watches, asked.IOWeight, asked.WallTime = 1, 1, 1, 1
	if got := shapeOf(asked); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestOnlyAFaultOfTheWarmInitIsRetriedCold(t *testing.T) {
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	fault := errors.New("its init died")
	if !retryCold(t.Context(), fault) {
		t.Error("a fault is not retried")
	}
	if retryCold(cancelled, fault) {
		t.Error("a cancelled start is retried")
	}
	if retryCold(t.Context(), fmt.Errorf("mount: %w", invalid("Mounts", "bad"))) {
		t.Error("an invalid spec is retried")
	}
}

func TestNetworksAreKeptOnlyForOneSettledOwner(t *testing.T) {
	n := &networks{stay: time.Hour}
	defer n.close()
	for range settledStarts - 1 {
		n.begin("ada")
	}
	early := n.settled()
	n.begin("ada")
	settled := n.settled()
	n.begin("bob")
	if early != "" || settled != "ada" || n.settled() != "" {
		t.Errorf("settled on %q, %q and %q; want ada the second time only", early, settled, n.settled())
	}
	keep := func(owner string) *os.File {
		ns, err := os.Open(os.DevNull)
		mustDo(t, err)
		n.keep(owner, ns)
		return ns
	}
	isClosed := func(f *os.File) bool {
		_, err := f.Stat()
		return errors.Is(err, os.ErrClosed)
	}
	var last *os.File
	for range maxNetworks {
		last = keep("ada")
	}
	defer n.rest.Stop()
	if !isClosed(keep("ada")) || isClosed(last) {
		t.Errorf("%d namespaces are kept, want %d", len(n.idle), maxNetworks)
	}
	bobs := keep("bob")
	defer bobs.Close()
	if n.take("bob") != bobs || n.take("bob") != nil || !isClosed(last) {
		t.Error("ada's namespaces were not dropped for bob's")
	}
}

// guards P7
func TestNetworkThatTheNodeEnteredIsNotKept(t *testing.T) {
	for name, enter := range map[string]func(*Sandbox){
		"Dial": func(s *Sandbox) { s.Dial(t.Context(), 9) }, // nothing listens in its namespace
		"OpenGateway": func(s *Sandbox) {
			g, err := s.OpenGateway()
			mustDo(t, err)
			g.Close()
		},
	} {
		r := ownerRuntime(t, 0, "ann")
		s, _, _ := start(t, r, Spec{Owner: "ann", Command: []string{"idle"}, Idle: true})
		before := s.leftNetwork()
		enter(s)
		after := s.leftNetwork()
		if before == nil || after != nil {
			t.Errorf("%s: it could be kept before: %t, and after: %t", name, before != nil, after != nil)
		}
		before.Close()
		after.Close()
	}
}
