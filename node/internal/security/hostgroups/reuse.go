package hostgroups

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/lib/outcome"
)

const (
	// A worker asks for the bindings once in fetchEvery. While it reports one, it soon notices an admin's response.
	fetchEvery        = time.Minute
	fetchWhileReports = 5 * time.Second
	fetchTimeout      = 5 * time.Second
	// workerRecheckAfter replaces recheckAfter on workers, which are many, and which look before each attempt.
	workerRecheckAfter = 10 * time.Minute
	// lookupsAtOnce bounds the lookups of one round.
	lookupsAtOnce = 4
)

const reuseAdvice = "If the person has left, run 'holdfast user update NAME --no-host-account', and cancel their work. " +
	"If their account was only renamed and moved, bind it again with 'holdfast user update NAME --host-account ACCOUNT'."

// Reused and Suspended have a user as their subject.
var (
	Reused = outcome.Define(outcome.Activity{
		Code: "host_uid_reused",
		Summary: "The user IDs of some bindings{subjects} now have another name and home on {nodes}. " +
			"A node with sandbox.account_check_groups refuses their tasks, and any other still runs them.",
		Next:          reuseAdvice,
		AboutSubjects: true,
	})
	Suspended = outcome.Define(outcome.Activity{
		Code:          "host_account_suspended",
		Summary:       "Some users' host accounts{subjects} are suspended everywhere, according to {nodes}, because a server found that their user IDs have another name and home.",
		Next:          reuseAdvice,
		AboutSubjects: true,
	})
)

// reuseWatch is the state of watchHolders.
type reuseWatch struct {
	bindings  []Binding
	listedAt  time.Time
	users     fsm.View // on a server, what bindings was made from
	reporting bool

	checkedAt map[string]time.Time // by Binding.key
	changedAt [2]time.Time         // of localFiles
}

// ConfirmHolder postpones an attempt whose user ID this host has given to somebody else. b may be nil.
func ConfirmHolder(ctx context.Context, a *attempt.Attempt, b *Binding) error {
	if b == nil || !a.Host.Offer().CheckAccountGroups {
		return nil
	}
	err := Feature.Of(a.Host).confirm(ctx, *b)
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	return &attempt.Outage{WaitReason: client.WaitReason{Code: client.WaitOwner, Subject: WaitSubject, Text: err.Error()}}
}

func (s *Service) confirm(ctx context.Context, b Binding) error {
	finding, err := s.lookUpHolder(ctx, b)
	_ = s.holders.save() // watchHolders tries again, and reports a failure
	if err != nil {
		err = fmt.Errorf("the host account %s cannot be looked up: %w", b.Name, err)
		s.host.Outcomes.Report(confirming, b.Principal, err)
		return err
	}
	if finding == "" {
		return nil
	}
	s.refused.Store(true)
	return fmt.Errorf("its node refuses the host account of %s, because %s; an admin can bind the account again, or cancel this work", b.Principal, finding)
}

// lookUpHolder returns the finding about a binding, or "".
func (s *Service) lookUpHolder(ctx context.Context, b Binding) (string, error) {
	if finding, err := s.holders.finding(b); finding != "" || err != nil {
		return finding, err
	}
	current, err, _ := s.lookups.Do(fmt.Sprint("holder ", b.UID, ":", b.Name), func() (any, error) {
		return holderOf(context.WithoutCancel(ctx), b.Name, b.UID) // other attempts share it
	})
	if err != nil {
		return "", err
	}
	return s.holders.observe(b, current.(holder))
}

// watchHolders records the holders of all bound user IDs, so that the first task of a leaver is not
// the first look. On a server, it also suspends bindings, and reports those that are suspended.
func (s *Service) watchHolders(ctx context.Context) error {
	looks := s.host.OffersAccounts || s.host.Offer().CheckAccountGroups
	if !looks && s.host.WorkerOnly() {
		s.host.Outcomes.Retain(Reused)
		return nil
	}
	err := s.listBindings(ctx)
	if looks {
		s.lookUpDue(ctx)
	}
	return errors.Join(err, s.holders.save(), s.reportFindings(ctx))
}

// listBindings keeps the last list while a worker gets none, as from an older leader.
func (s *Service) listBindings(ctx context.Context) error {
	w, now := &s.reuse, s.host.Now()
	if s.host.WorkerOnly() {
		pause := fetchEvery
		if w.reporting {
			pause = fetchWhileReports
		}
		if refused := s.refused.Swap(false); !refused && now.Sub(w.listedAt).Abs() < pause {
			return nil
		}
		all, err := s.fetchBindings(ctx)
		if err != nil {
			w.listedAt = now.Add(fetchWhileReports - pause)
			return nil
		}
		w.bindings, w.listedAt = all, now
		return s.holders.retain(all, now)
	}
	users := s.host.State.View()
	if !canRepeat(s.host) || !fsm.Users.Changed(w.users, users) {
		return nil
	}
	// A replica that is behind, as after a start, lacks bindings that have not ended.
	barrier, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	if s.host.Barrier(barrier) != nil {
		return nil
	}
	w.bindings, w.users = allBindings(s.host), users
	return s.holders.retain(w.bindings, now)
}

// lookUpDue looks up the bindings that have waited longest. Many hosts know no accounts, so a failure is no problem.
func (s *Service) lookUpDue(ctx context.Context) {
	w, now := &s.reuse, s.host.Now()
	pause := recheckAfter
	if s.host.WorkerOnly() {
		pause = workerRecheckAfter
	}
	if changedAt := localChangeTimes(); changedAt != w.changedAt {
		w.checkedAt, w.changedAt = nil, changedAt
	}
	recent := map[string]time.Time{}
	var due []Binding
	for _, b := range w.bindings {
		at := w.checkedAt[b.key()]
		recent[b.key()] = at
		if now.Sub(at).Abs() >= pause {
			due = append(due, b)
		}
	}
	w.checkedAt = recent
	slices.SortStableFunc(due, func(a, b Binding) int { return recent[a.key()].Compare(recent[b.key()]) })
	for _, b := range due[:min(len(due), lookupsAtOnce)] {
		w.checkedAt[b.key()] = now
		_, _ = s.lookUpHolder(ctx, b)
	}
}

// reportFindings leaves out disabled users, whose work does not start anyway.
func (s *Service) reportFindings(ctx context.Context) (failure error) {
	isServer := !s.host.WorkerOnly()
	found := map[*outcome.Activity]map[string]string{Reused: {}, Suspended: {}}
	for _, b := range s.reuse.bindings {
		finding, err := s.holders.finding(b)
		if err != nil {
			failure = err
		}
		if finding != "" && b.Suspension == "" && isServer && s.host.Offer().CheckAccountGroups {
			failure = errors.Join(failure, s.suspend(ctx, b, finding))
		}
		switch {
		case b.Disabled:
		case b.Suspension != "" && isServer:
			found[Suspended][b.Principal] = b.Suspension
		case b.Suspension == "" && finding != "":
			found[Reused][b.Principal] = finding
		}
	}
	for activity, findings := range found {
		s.host.Outcomes.Retain(activity, slices.Collect(maps.Keys(findings))...)
		for principal, finding := range findings {
			s.host.Outcomes.Report(activity, principal, errors.New(finding))
		}
	}
	s.reuse.reporting = len(found[Reused]) > 0
	return failure
}

// suspend does nothing if the binding has ended meanwhile.
func (s *Service) suspend(ctx context.Context, b Binding, finding string) error {
	u, _ := s.host.UserOf(b.Principal)
	if u.HostAccount == nil || bindingOf(u).key() != b.key() || u.HostSuspension != "" {
		return nil
	}
	change := fsm.PutUser{User: u, IfRevision: u.Revision}
	change.User.Revision, change.User.HostSuspension = rand.Text(), finding
	if _, err := s.host.Propose(ctx, "node:"+s.host.NodeID, fsm.CmdPutUser, change); err != nil {
		return fmt.Errorf("suspend the host account of %s: %w", b.Principal, err)
	}
	s.host.AuditLog.Note("node:"+s.host.NodeID, "", "update-user", fmt.Sprintf("%s host account suspended: %s", u.Name, finding), "ok")
	s.host.Log.Warn("suspended a host account", "user", b.Principal, "reason", finding)
	return nil
}
