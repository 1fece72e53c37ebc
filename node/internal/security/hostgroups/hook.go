package hostgroups

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/singleflight"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/outcome"
	"holdfast/node/worker"
	"holdfast/sandbox"
)

// WaitSubject is the subject of the reason with which Hook postpones an attempt.
const WaitSubject = "host groups"

var confirming = outcome.Define(outcome.Activity{
	Code:          "host_account_unconfirmed",
	Summary:       "Tasks wait, because {nodes} cannot confirm the groups of their owners' host accounts{subjects}.",
	Next:          "Try 'id NAME' on that node. Bring its directory service back, or bind the user again, or cancel the work of someone who has left.",
	AboutSubjects: true,
	Expiry:        recheckAfter, // exceeds the pause between two attempts
})

// Service is one node's comparison.
type Service struct {
	host    *feature.Host
	lookups singleflight.Group
	names   nameCache

	holders holders
	reuse   reuseWatch
	refused atomic.Bool // an attempt was, perhaps for a binding that reuse lacks

	mu      sync.Mutex
	watched map[string]*binding // by principal
}

// Feature gives access to a node's Service.
var Feature = feature.DefineEverywhere(func(h *feature.Host) (*Service, error) {
	s := &Service{host: h, watched: map[string]*binding{}}
	s.holders.path = filepath.Join(h.DataDir, holdersFile)
	if !h.WorkerOnly() {
		h.RPC.Handle(MethodBindings, s.serveBindings)
	}
	h.Every(watchEvery, "record the holders of bound user IDs", s.watchHolders)
	if h.OffersAccounts {
		h.Every(watchEvery, "compare host groups", s.compare)
	}
	return s, nil
})

// Hook follows the one that gives an attempt its account.
func Hook(ctx context.Context, a *attempt.Attempt) error {
	account := a.Sandbox.Account
	if account == nil {
		return nil
	}
	s, principal := Feature.Of(a.Host), a.Spec.RunAs.Principal
	s.names.addTo(ctx, account, a.Host.Now())
	if !a.Host.Offer().CheckAccountGroups {
		if a.Host.WorkerOnly() {
			s.watch(principal, &a.Spec.RunAs.Account)
		}
		return nil
	}
	lost, err := s.reduce(ctx, account)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	a.Host.Outcomes.Report(confirming, principal, err)
	if err != nil {
		return &attempt.Outage{WaitReason: client.WaitReason{Code: client.WaitOwner, Subject: WaitSubject, Text: err.Error()}}
	}
	a.OnFinish(func(_ context.Context, exit *worker.Exit) {
		if len(lost) > 0 && exit.Reason == fsm.EndExit && exit.Code != 0 {
			hint := fmt.Sprintf("it ran without the groups that its host no longer gives %s: %.100s", account.Name, strings.Join(lost, ", "))
			exit.Message = strings.TrimPrefix(exit.Message+"; "+hint, "; ")
		}
	})
	return nil
}

// reduce takes from an account the groups that the host does not give it, and returns their IDs.
func (s *Service) reduce(ctx context.Context, account *sandbox.HostAccount) (lost []string, _ error) {
	found, err, _ := s.lookups.Do(fmt.Sprint(account.UID, ":", account.Name), func() (any, error) {
		return groupsOf(context.WithoutCancel(ctx), account.Name, account.UID) // other attempts share it
	})
	if err != nil {
		return nil, fmt.Errorf("the groups of the host account %s cannot be looked up: %w", account.Name, err)
	}
	given := found.(map[uint32]bool)
	if primary := account.Groups[0].ID; !given[primary] {
		return nil, fmt.Errorf("the host no longer gives %s the primary group %d; an admin can bind the account again", account.Name, primary)
	}
	for _, g := range account.Groups {
		if !given[g.ID] {
			lost = append(lost, fmt.Sprint(g.ID))
		}
	}
	account.Groups = slices.DeleteFunc(account.Groups, func(g sandbox.Group) bool { return !given[g.ID] })
	return lost, nil
}
