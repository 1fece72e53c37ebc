package fsm

import (
	"strings"
	"testing"
)

func TestHostAccountValidate(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*HostAccount)
		want   string
	}{
		"valid":               {func(*HostAccount) {}, ""},
		"a directory's names": {func(a *HostAccount) { a.Name, a.Group.Name = "a@example.org", "domain users" }, ""},
		"root":                {func(a *HostAccount) { a.UID = 0 }, "as root"},
		"root's group":        {func(a *HostAccount) { a.Groups[0].ID = 0 }, "root's group"},
		"a large ID":          {func(a *HostAccount) { a.Group.ID = 1 << 31 }, "group ID"},
		"a second line":       {func(a *HostAccount) { a.Name = "a\nroot" }, "login name"},
		"a further field":     {func(a *HostAccount) { a.Groups[0].Name = "lab:x" }, "name of a group"},
		"a colon in the home": {func(a *HostAccount) { a.Home = "/home/a:b" }, "colon"},
		"all as the home":     {func(a *HostAccount) { a.Home = "/" }, "below /"},
		"an unclean home":     {func(a *HostAccount) { a.Home = "/home/../etc" }, "clean"},
		"a repeated group":    {func(a *HostAccount) { a.Groups[0].ID = a.Group.ID }, "twice"},
	} {
		a := HostAccount{Name: "a", UID: 1500, Group: HostGroup{ID: 100}, Groups: []HostGroup{{"lab", 2000}}, Home: "/home/a"}
		c.change(&a)
		err := a.Validate()
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestMeetsNeedsOfAccounts(t *testing.T) {
	long := "/mnt/lab/" + strings.Repeat("x", 200)
	abilities := []string{
		"account-uid:1000-1999", "account-gid:100", "account-gid:2000-2999", PathAbility("/srv", true),
		AccountPathAbility(AccountPathPrefix, "/mnt/lab", true), AccountPathAbility(AccountHomePrefix, "/home", false),
	}
	for need, want := range map[string]bool{
		"account-uid:1000": true, "account-uid:1999": true, "account-uid:999": false, "account-uid:2000": false,
		"account-gid:100": true, "account-gid:2500": true, "account-gid:1500": false,
		AccountPathAbility(AccountPathPrefix, long, true):          true,
		AccountPathAbility(AccountPathPrefix, "/mnt/label", false): false,
		AccountPathAbility(AccountPathPrefix, "/srv", false):       false,
		AccountPathAbility(AccountPathPrefix, "/home/a", false):    false,
		AccountPathAbility(AccountHomePrefix, "/home/a", false):    true,
		AccountPathAbility(AccountHomePrefix, "/home/a", true):     false,
		AccountPathAbility(AccountHomePrefix, "/mnt/lab/a", false): false,
		PathAbility("/mnt/lab", false):                             false,
	} {
		if got := Meets(abilities, need); got != want || len(need) > maxKeyBytes {
			t.Errorf("%s: met is %v, want %v", need, got, want)
		}
	}
}

func TestHostAccountNeedsItsLevel(t *testing.T) {
	c := PutUser{User: User{HostAccount: &HostAccount{}, Invitation: &Invitation{Through: "token:a"}}}
	if got := c.featureLevel(); got != HostAccountLevel {
		t.Errorf("level %d, want %d", got, HostAccountLevel)
	}
}

func TestEachOfManyGroupsIsNeeded(t *testing.T) {
	const first = 2_000_000_000
	a := HostAccount{Name: "ada", UID: 1, Group: HostGroup{ID: first}, Home: "/home/ada"}
	for i := range uint32(MaxAccountGroups) {
		a.Groups = append(a.Groups, HostGroup{ID: first + 1 + i})
	}
	needs := a.GroupNeeds()
	if a.Validate() != nil || validateAbilities(needs) != nil || len(needs) > MaxHostGroups+1 {
		t.Fatalf("%v, %v, %d needs", a.Validate(), validateAbilities(needs), len(needs))
	}
	for hole := uint32(first); hole <= first+MaxAccountGroups+1; hole++ {
		offered := []string{AccountGIDPrefix + IDRange{1, hole - 1}.String(), AccountGIDPrefix + IDRange{hole + 1, maxHostID}.String()}
		suits := true
		for _, need := range needs {
			suits = suits && Meets(offered, need)
		}
		if suits != (hole > first+MaxAccountGroups) {
			t.Errorf("a node without group %d suits: %t", hole, suits)
		}
	}
	if level := (&PutUser{User: User{HostAccount: &a}}).featureLevel(); level != ManyGroupsLevel {
		t.Errorf("binding it needs level %d", level)
	}
	a.Groups = append(a.Groups, HostGroup{ID: 5})
	if a.Validate() == nil {
		t.Error("one more group was accepted")
	}
}
