package feature

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/fsm"
)

// AccountOf returns the host account that a principal's tasks may ask for, or nil. An API
// token has none, whoever made it. A personal token's principal is its user.
func (h *Host) AccountOf(principal string) *fsm.HostAccount {
	switch kind, name, _ := strings.Cut(principal, ":"); kind {
	case "user":
		u, _ := fsm.Users.Get(h.State, name)
		return u.HostAccount
	case "local":
		return h.LocalAccount
	}
	return nil
}

// UserOf returns the user that a principal is, if it is one.
func (h *Host) UserOf(principal string) (fsm.User, bool) {
	name, isUser := strings.CutPrefix(principal, "user:")
	if !isUser {
		return fsm.User{}, false
	}
	return fsm.Users.Get(h.State, name)
}

// WhySuspended says why a principal may not use the host account that it is bound to, or returns "".
func (h *Host) WhySuspended(principal string) string {
	u, _ := h.UserOf(principal)
	if u.HostSuspension == "" {
		return ""
	}
	return fmt.Sprintf("the host account of %s is suspended until an admin binds it again, because its user ID now has another name and home", principal)
}

// WhyUnbound says why work may no longer run as the account that it was admitted with, or returns "".
// Its supplementary groups may have changed.
func (h *Host) WhyUnbound(as *fsm.RunAs) string {
	then, now := &as.Account, h.AccountOf(as.Principal)
	switch {
	case now == nil:
		return fmt.Sprintf("%s is no longer bound to the host account %s", as.Principal, then.Name)
	case now.Name != then.Name || now.UID != then.UID || now.Group.ID != then.Group.ID || now.Home != then.Home:
		return fmt.Sprintf("the host account of %s has changed since this work was submitted", as.Principal)
	}
	return h.WhySuspended(as.Principal)
}

// WhyReduced is WhyUnbound that also counts the loss of a supplementary group, which a
// sandbox that is already running keeps.
func (h *Host) WhyReduced(as *fsm.RunAs) string {
	var kept []fsm.HostGroup
	if now := h.AccountOf(as.Principal); now != nil {
		kept = now.Groups
	}
	if why := h.WhyUnbound(as); why != "" {
		return why
	}
	for _, g := range as.Account.Groups {
		if !slices.ContainsFunc(kept, func(k fsm.HostGroup) bool { return k.ID == g.ID }) {
			return fmt.Sprintf("%s has lost group %d since this work was submitted", as.Principal, g.ID)
		}
	}
	return ""
}
