package hostgroups

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/outcome"
)

const (
	// These bound the load on the directory service: one account at a time, and each once a minute.
	watchEvery   = time.Second
	recheckAfter = time.Minute
	// forgetAfter is how long a worker watches an account after its last task.
	forgetAfter = 24 * time.Hour
)

// Stale has a user and one of their groups as its subject.
var Stale = outcome.Define(outcome.Activity{
	Code:          "host_groups_stale",
	Summary:       "Users' new tasks keep groups that their accounts no longer have on {nodes}{subjects}.",
	Next:          "Bind each again with 'holdfast user update NAME --host-account NAME', or set sandbox.account_check_groups on the nodes.",
	AboutSubjects: true,
})

var errStale = errors.New("the host knows the account and the group, but the account is not a member")

func subjectOf(principal string, g fsm.HostGroup) string {
	return fmt.Sprintf("%s in group %d", principal, g.ID)
}

// binding is an account that is compared in the background. Only compare uses checkedAt and stale.
type binding struct {
	principal string
	account   fsm.HostAccount
	seenAt    time.Time

	checkedAt time.Time
	stale     []string // subjects
}

func (s *Service) watch(principal string, account *fsm.HostAccount) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if b := s.watched[principal]; b == nil || !reflect.DeepEqual(&b.account, account) {
		s.watched[principal] = &binding{principal: principal, account: *account}
	}
	s.watched[principal].seenAt = s.host.Now()
}

// bindings returns those to compare.
func (s *Service) bindings() []*binding {
	isServer := !s.host.WorkerOnly()
	if isServer {
		for u := range fsm.Users.Scan(s.host.State.View(), "", "") {
			if u.HostAccount != nil && !u.Disabled {
				s.watch(u.Principal(), u.HostAccount)
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.watched, func(principal string, b *binding) bool {
		return isServer && usableAccount(s.host, principal) == nil || s.host.Now().Sub(b.seenAt) > forgetAfter
	})
	return slices.Collect(maps.Values(s.watched))
}

// compare looks up the account that has waited longest, and reports all that is known to be stale.
func (s *Service) compare(ctx context.Context) error {
	if s.host.Offer().CheckAccountGroups { // then no task keeps such a group
		s.host.Outcomes.Retain(Stale)
		return nil
	}
	all := s.bindings()
	if len(all) > 0 {
		next := slices.MinFunc(all, func(a, b *binding) int { return a.checkedAt.Compare(b.checkedAt) })
		if s.host.Now().Sub(next.checkedAt).Abs() >= recheckAfter {
			next.checkedAt = s.host.Now()
			next.check(ctx)
		}
	}
	var stale []string
	for _, b := range all {
		stale = append(stale, b.stale...)
	}
	if !s.host.WorkerOnly() {
		stale = slices.DeleteFunc(stale, func(subject string) bool { return !isExpected(s.host, subject) })
	}
	s.host.Outcomes.Retain(Stale, stale...)
	for _, subject := range stale {
		s.host.Outcomes.Report(Stale, subject, errStale)
	}
	return nil
}

// check keeps the last finding if the host does not respond. Many hosts know no accounts at all.
func (b *binding) check(ctx context.Context) {
	given, err := groupsOf(ctx, b.account.Name, b.account.UID)
	if errors.Is(err, errUnknown) {
		b.stale = nil
	}
	if err != nil {
		return
	}
	var stale []string
	for _, g := range b.account.AllGroups() {
		if given[g.ID] {
			continue
		}
		_, err := ask(ctx, "getent", "group", "--", fmt.Sprint(g.ID))
		if err == nil {
			stale = append(stale, subjectOf(b.principal, g))
		} else if !errors.Is(err, errUnknown) {
			return
		}
	}
	b.stale = stale
}

func usableAccount(h *feature.Host, principal string) *fsm.HostAccount {
	u, _ := fsm.Users.Get(h.State, strings.TrimPrefix(principal, "user:"))
	if u.Disabled {
		return nil
	}
	return u.HostAccount
}

// NotGiven returns the groups of an account that this host does not give it, or none if the host does not say.
func NotGiven(ctx context.Context, account *fsm.HostAccount) (ids []uint32) {
	given, err := groupsOf(ctx, account.Name, account.UID)
	if err != nil {
		return nil
	}
	for _, g := range account.AllGroups() {
		if !given[g.ID] {
			ids = append(ids, g.ID)
		}
	}
	return ids
}

// isExpected reports whether hosts should give the group of a subject: it is bound, and not as an admin's addition. Only servers know that.
func isExpected(h *feature.Host, subject string) bool {
	principal, _, _ := strings.Cut(subject, " in group ")
	u, _ := fsm.Users.Get(h.State, strings.TrimPrefix(principal, "user:"))
	if u.Disabled || u.HostAccount == nil {
		return false
	}
	return slices.ContainsFunc(u.HostAccount.AllGroups(), func(g fsm.HostGroup) bool {
		return subjectOf(principal, g) == subject && !slices.Contains(u.ExtraHostGroups, g.ID)
	})
}

// Corrected reports whether a worker's failure is about a group that its host need not give.
func Corrected(h *feature.Host, f outcome.Failure) bool {
	return f.Code == Stale.Code && !isExpected(h, f.Subject)
}
