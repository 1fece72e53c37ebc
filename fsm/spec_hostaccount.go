package fsm

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

const (
	// MaxAccountGroups bounds an account's supplementary groups.
	MaxAccountGroups = 256
	// MaxHostGroups does so below ManyGroupsLevel. It leaves half of a shape's needs for its mounts.
	MaxHostGroups = 32

	maxHostID        = 1<<31 - 1 // many programs read an ID as a signed number
	maxHostNameBytes = 64
	maxHomeBytes     = 512 // that of a mount's target
)

// HostAccount is a person's account on the nodes and their shared file systems.
type HostAccount struct {
	Name   string      `cbor:"1,keyasint,omitempty"`
	UID    uint32      `cbor:"2,keyasint,omitempty"`
	Group  HostGroup   `cbor:"3,keyasint,omitzero"`  // the primary one
	Groups []HostGroup `cbor:"4,keyasint,omitempty"` // the supplementary ones
	Home   string      `cbor:"5,keyasint,omitempty"`
}

// HostGroup is a group of a HostAccount. Its name may be unknown.
type HostGroup struct {
	Name string `cbor:"1,keyasint,omitempty"`
	ID   uint32 `cbor:"2,keyasint,omitempty"`
}

// RunAs is the account that a spec was admitted with. It proves nothing by itself: an
// attempt starts only while Principal owns the task, and is still bound to the account.
type RunAs struct {
	Principal string      `cbor:"1,keyasint,omitempty"`
	Account   HostAccount `cbor:"2,keyasint,omitzero"`
	Hide      []string    `cbor:"3,keyasint,omitempty"` // host directories that the mounts show as empty
}

// Validate refuses root, and whatever could not be a line of /etc/passwd or /etc/group.
func (a *HostAccount) Validate() error {
	switch {
	case a.Name == "" || !isHostName(a.Name):
		return fmt.Errorf("the name %.70q is not a login name", a.Name)
	case a.UID == 0 || a.UID > maxHostID:
		return fmt.Errorf("user ID %d: want 1 to %d, since no task runs as root", a.UID, maxHostID)
	case !isBelowRoot(a.Home):
		return fmt.Errorf("the home %.70q is not a clean absolute path below /", a.Home)
	case len(a.Home) > maxHomeBytes || strings.ContainsFunc(a.Home, endsField):
		return fmt.Errorf("the home must have at most %d bytes, and no colon or control character", maxHomeBytes)
	case len(a.Groups) > MaxAccountGroups:
		return fmt.Errorf("too many groups: %d (max %d)", len(a.Groups), MaxAccountGroups)
	}
	seen := map[uint32]bool{}
	for _, g := range a.AllGroups() {
		switch {
		case g.ID == 0 || g.ID > maxHostID:
			return fmt.Errorf("group ID %d: want 1 to %d, since no task runs in root's group", g.ID, maxHostID)
		case !isHostName(g.Name):
			return fmt.Errorf("%.70q is not the name of a group", g.Name)
		case seen[g.ID]:
			return fmt.Errorf("group %d is given twice", g.ID)
		}
		seen[g.ID] = true
	}
	return nil
}

func endsField(r rune) bool { return r == ':' || r < ' ' || r == 0x7f }

// isBelowRoot reports whether a path is absolute, clean and not the root.
func isBelowRoot(dir string) bool {
	rest, absolute := strings.CutPrefix(dir, "/")
	return absolute && !slices.ContainsFunc(strings.Split(rest, "/"), func(name string) bool { return name == "" || name == "." || name == ".." })
}

// isHostName allows what directory services do, such as "domain users" and "alice@example.org".
func isHostName(name string) bool {
	isDirective := strings.IndexAny(name, "+-# ") == 0
	return len(name) <= maxHostNameBytes && !isDirective && !strings.ContainsFunc(name, endsField) && !strings.ContainsAny(name, ",/")
}

// AllGroups returns the primary group, followed by the others.
func (a *HostAccount) AllGroups() []HostGroup { return append([]HostGroup{a.Group}, a.Groups...) }

// GroupNeeds returns what a node must offer for the account's groups. Beyond MaxHostGroups, several share a need.
func (a *HostAccount) GroupNeeds() (needs []string) {
	perNeed := 1
	if len(a.Groups) > MaxHostGroups {
		perNeed = MaxAccountGroups / MaxHostGroups
	}
	for groups := range slices.Chunk(a.AllGroups(), perNeed) {
		var ids []string
		for _, g := range groups {
			ids = append(ids, fmt.Sprint(g.ID))
		}
		needs = append(needs, AccountGIDPrefix+strings.Join(ids, ","))
	}
	return needs
}

// The prefixes of what a node offers to tasks with a host account. The first two are followed by
// a PathAbility, and the others by a range of IDs, or in a need by IDs with commas between them.
const (
	AccountPathPrefix = "account-"
	AccountHomePrefix = "home-"
	AccountUIDPrefix  = "account-uid:"
	AccountGIDPrefix  = "account-gid:"
)

// AccountPathAbility is PathAbility for a tree that tasks mount with their host account.
// The prefix is AccountPathPrefix or AccountHomePrefix.
func AccountPathAbility(prefix, dir string, writable bool) string {
	for len(AccountPathPrefix)+len(writePrefix)+len(dir) > maxKeyBytes && strings.HasPrefix(dir, "/") {
		dir = dir[:max(1, strings.LastIndex(dir, "/"))]
	}
	return prefix + PathAbility(dir, writable)
}

// AccountPaths returns the trees, apart from homes, that a node with these abilities offers to host accounts.
func AccountPaths(abilities []string) (dirs []string) {
	for _, ability := range abilities {
		tree, forAccounts := strings.CutPrefix(ability, AccountPathPrefix)
		if dir, _, isPath := cutPath(tree); forAccounts && isPath {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// IDRange is the user or group IDs from First to Last.
type IDRange struct{ First, Last uint32 }

// ParseIDRange reads 1000-59999, or a single ID.
func ParseIDRange(text string) (IDRange, error) {
	from, to, isRange := strings.Cut(text, "-")
	if !isRange {
		to = from
	}
	first, firstErr := strconv.ParseUint(from, 10, 31)
	last, lastErr := strconv.ParseUint(to, 10, 31)
	if firstErr != nil || lastErr != nil || first == 0 || first > last {
		return IDRange{}, errors.New("want an ID or a range such as 1000-59999, above 0 and below 2^31")
	}
	return IDRange{uint32(first), uint32(last)}, nil
}

// Has reports whether the range contains an ID.
func (r IDRange) Has(id uint32) bool { return r.First <= id && id <= r.Last }

// String returns what ParseIDRange reads.
func (r IDRange) String() string {
	if r.First == r.Last {
		return fmt.Sprint(r.First)
	}
	return fmt.Sprintf("%d-%d", r.First, r.Last)
}

// meetsAccountNeed is Meets for the needs of a host account. It reports false for all others.
func meetsAccountNeed(abilities []string, need string) bool {
	for _, prefix := range []string{AccountUIDPrefix, AccountGIDPrefix} {
		if text, ok := strings.CutPrefix(need, prefix); ok {
			return offersIDs(abilities, prefix, text)
		}
	}
	for _, prefix := range []string{AccountPathPrefix, AccountHomePrefix} {
		if tree, ok := strings.CutPrefix(need, prefix); ok {
			return offers(abilities, prefix, func(offer string) bool { return containsTree(offer, tree) })
		}
	}
	return false
}

func offersIDs(abilities []string, prefix, list string) bool {
	for text := range strings.SplitSeq(list, ",") {
		id, err := ParseIDRange(text)
		covers := func(offer string) bool {
			offered, err := ParseIDRange(offer)
			return err == nil && offered.Has(id.First)
		}
		if err != nil || !offers(abilities, prefix, covers) {
			return false
		}
	}
	return true
}

func offers(abilities []string, prefix string, suffices func(offer string) bool) bool {
	return slices.ContainsFunc(abilities, func(ability string) bool {
		offer, ok := strings.CutPrefix(ability, prefix)
		return ok && suffices(offer)
	})
}
