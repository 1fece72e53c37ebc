package policy

import (
	"testing"

	"holdfast/fsm"
)

// guards P7
func TestPermittedDirIsTheOneThatARuleNamesForTheOwner(t *testing.T) {
	const share = `permit (principal, action, resource in Path::"/share");`
	for _, c := range []struct{ rule, toRead, toWrite string }{
		{"", "/share", "/share"},
		{`permit (principal, action, resource in Path::"/share/bob");`, "/share/bob", "/share/bob"},
		{`permit (principal, action, resource == Path::"/share/bob/x");`, "/share/bob/x", "/share/bob/x"},
		{`permit (principal, action == Action::"read", resource in Path::"/share/bob");`, "/share/bob", "/share"},
		{`permit (principal, action == Action::"write", resource in Path::"/share/bob");`, "/share/bob", "/share/bob"},
		{`permit (principal, action, resource) when { resource in [Path::"/a", Path::"/share/bob"] };`, "/share/bob", "/share/bob"},
		{`permit (principal, action, resource in Path::"/share/bo");`, "/share", "/share"},
		{`permit (principal == Principal::"user:bob", action, resource in Path::"/share/bob");`, "/share", "/share"},
		{`permit (principal, action, resource); forbid (principal == Principal::"user:eve", action, resource in Path::"/share/bob");`, "/share", "/share"},
		{`permit (principal, action, resource) when { resource in Path::"/share" || principal == Principal::"user:bob" && resource in Path::"/share/bob" };`, "/share", "/share"},
	} {
		g := NewGrants(func(string) string { return "" })
		if err := g.Validate(share + c.rule); err != nil {
			t.Fatal(err)
		}
		g.Set(share + c.rule)
		for writable, want := range map[bool]string{false: c.toRead, true: c.toWrite} {
			m := fsm.Mount{Source: "/share/bob/x", Writable: writable}
			if got := g.Admitted("", "user:ann", fsm.RoleOperator).PermittedDir(m); got != want {
				t.Errorf("%s, writable %v: got %q, want %q", c.rule, writable, got, want)
			}
			if got := g.Admitted("", "user:ann", fsm.RoleAdmin).PermittedDir(m); got != m.Source {
				t.Errorf("%s: an admin gets %q", c.rule, got)
			}
		}
	}
}

func TestOfferedDirIsTheDeepestThatAllowsAMount(t *testing.T) {
	h, err := NewHost([]string{"/share:rw", "/share/bob", "/share/ann:rw"})
	if err != nil {
		t.Fatal(err)
	}
	for m, want := range map[fsm.Mount]string{
		{Source: "/share/bob/x"}:               "/share/bob",
		{Source: "/share/bob", Writable: true}: "/share",
		{Source: "/share/ann"}:                 "/share/ann",
		{Source: "/other"}:                     "",
	} {
		if offered, advertised := h.OfferedDir(m), AdvertisedDir(h.Abilities(), m); offered != want || advertised != want {
			t.Errorf("%+v: offered is %q and advertised %q, want %q", m, offered, advertised, want)
		}
	}
}
