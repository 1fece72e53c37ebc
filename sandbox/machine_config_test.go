package sandbox

import (
	"slices"
	"testing"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/protocol"
)

func TestConfigBounds(t *testing.T) {
	uids := func(ranges ...IDRange) func(*Config) { return func(c *Config) { c.AccountUIDs = ranges } }
	ranges := func(n int) []IDRange { return slices.Repeat([]IDRange{{1, 1}}, n) }
	for name, c := range map[string]struct {
		change func(*Config)
		valid  bool
	}{
		"the smallest range":        {func(c *Config) { c.UIDBase, c.UIDCount = 1, 2 }, true},
		"the highest range":         {func(c *Config) { c.UIDBase = 1<<32 - 12 }, true},
		"too high a range":          {func(c *Config) { c.UIDBase = 1<<32 - 11 }, false},
		"a base without a count":    {func(c *Config) { c.UIDCount = 0 }, false},
		"the largest pool":          {func(c *Config) { c.Warm = 4 }, true},
		"too large a pool":          {func(c *Config) { c.Warm = 5 }, false},
		"a pool that grows too far": {func(c *Config) { c.WarmMax = 5 }, false},
		"a negative pool":           {func(c *Config) { c.Warm = -1 }, false},
		"a file outside /etc":       {func(c *Config) { c.Etc = []string{"/root"} }, false},
		"a relative root":           {func(c *Config) { c.Root = "usr" }, false},
		"accounts on both sides":    {uids(IDRange{1, 999}, IDRange{1010, 1<<31 - 1}), true},
		"an account at its first":   {uids(IDRange{1, 1000}), false},
		"an account at its last":    {uids(IDRange{1009, 2000}), false},
		"accounts in reverse":       {uids(IDRange{20, 19}), false},
		"too high an account":       {uids(IDRange{2000, 1 << 31}), false},
		"16 ranges of users":        {uids(ranges(16)...), true},
		"17 ranges of users":        {uids(ranges(17)...), false},
		"17 ranges of groups":       {func(c *Config) { c.AccountGIDs = ranges(17) }, false},
		"64 host users":             {func(c *Config) { c.HostUsers = slices.Repeat([]User{{1, 1}}, 64) }, true},
		"65 host users":             {func(c *Config) { c.HostUsers = slices.Repeat([]User{{1, 1}}, 65) }, false},
	} {
		cfg := Config{CgroupParent: "a", UIDBase: 1000, UIDCount: 10}
		c.change(&cfg)
		if err := new(machine).configure(ableHost(), cfg, 0); (err == nil) != c.valid {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestNodesOfOneMachineGetSeparateUserIDs(t *testing.T) {
	a, b := Config{CgroupParent: "a"}.UserIDs(), Config{CgroupParent: "b"}.UserIDs()
	overlap := a.First <= b.Last && b.First <= a.Last
	if overlap || a.size() != 65536 || a.First < 2_000_000_000 {
		t.Errorf("got %v and %v", a, b)
	}
}

func TestDefaultUserIDsAvoidARange(t *testing.T) {
	cfg := Config{CgroupParent: "a"}
	own := cfg.UserIDs()
	const lastDefault = defaultUIDStart + defaultUIDSlots*defaultUIDCount - 1
	for other, want := range map[IDRange]uint32{{1000, 2000}: own.First, own: own.Last + 1, {own.Last, lastDefault}: defaultUIDStart} {
		if got := cfg.Beside(other).UserIDs(); got.First != want || got.size() != own.size() {
			t.Errorf("beside %v: %v", other, got)
		}
	}
}

func TestRangesThatShareAnIDAreMerged(t *testing.T) {
	m, err := newIDMap(Config{UIDBase: 1000, UIDCount: 10}, []IDRange{{20, 30}, {10, 20}, {12, 13}, {40, 50}, {41, 42}})
	if want := []IDRange{{10, 30}, {40, 50}}; err != nil || !slices.Equal(m.extra, want) {
		t.Errorf("got %v (%v), want %v", m.extra, err, want)
	}
}

func TestSharedGroupsNeverOverlapTheSandboxesOwn(t *testing.T) {
	usual := hasSharedIDs
	defer func() { hasSharedIDs = usual }()
	for _, c := range []struct {
		exist bool
		end   int
		want  bool
	}{{true, layout.SharedIDOffset, true}, {true, layout.SharedIDOffset + 1, false}, {false, 1000, false}} {
		hasSharedIDs = func() bool { return c.exist }
		users, groups, err := idMaps(Config{UIDBase: c.end - 10, UIDCount: 10})
		if err != nil || groups.shared != c.want || users.shared {
			t.Errorf("%+v: users %+v, groups %+v, %v", c, users, groups, err)
		}
	}
}

func TestIdentityNeedsEveryIDToBeMapped(t *testing.T) {
	r := new(Runtime)
	mustDo(t, r.configure(ableHost(), Config{
		CgroupParent: "a", UIDBase: 5000, UIDCount: 10, AccountUIDs: []IDRange{{100, 109}}, AccountGIDs: []IDRange{{200, 209}},
	}, 0))
	account := func(uid uint32, groups ...uint32) Spec {
		a := &HostAccount{UID: uid}
		for _, id := range groups {
			a.Groups = append(a.Groups, Group{ID: id})
		}
		return Spec{Account: a}
	}
	for name, c := range map[string]specCase{
		"unknown user":          {"Mounts", account(110, 200)},
		"unknown group":         {"Mounts", account(100, 100)},
		"unknown further group": {"Account", account(100, 200, 201, 0)},
	} {
		_, err := r.identityOf(3, c.spec)
		wantComplaint(t, name, err, c.field)
	}
	who, err := r.identityOf(3, account(101, 202, 203))
	if err != nil || who.host != (User{101, 202}) || who.inside != (protocol.TaskUser{UID: 11, GID: 12}) || !slices.Equal(who.groups, []uint32{203}) {
		t.Errorf("an account is %+v, %v", who, err)
	}
}

func TestHoldIsNeverShortenedByAnExtension(t *testing.T) {
	r := new(Runtime)
	r.ExtendTo(20)
	r.ExtendTo(10)
	if got := r.deadline(); got != 20 {
		t.Errorf("the deadline is %d, want 20", got)
	}
}

func TestDeadlineSuspendsOnlyWhereAFreezerIs(t *testing.T) {
	if new(Runtime).NewDeadline(true).Suspends() {
		t.Error("it suspends without cgroups")
	}
}
