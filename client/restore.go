package client

import "net/url"

// RestoreOptions changes what a restore brings back.
type RestoreOptions struct {
	// KeepRevoked leaves out the users, tokens and role bindings that the cluster has ended since
	// the snapshot. A server that cannot do so refuses the restore.
	KeepRevoked bool
}

func (o RestoreOptions) query() url.Values {
	if !o.KeepRevoked {
		return nil
	}
	return url.Values{"keep_revoked": {"true"}}
}

// PreferReport is the value of the header Prefer with which a restore responds with a RestoreReport.
const PreferReport = "return=representation"

// RestoreReport is what a restore has brought back.
type RestoreReport struct {
	Added       []RestoreChange `json:"added"`                  // only the snapshot had these
	KeptRevoked []RestoreChange `json:"kept_revoked,omitempty"` // what KeepRevoked has left out
	// UnknownHistory means that the snapshot is not known to be this cluster's own. What
	// was ended on the cluster that made it has then come back, even with KeepRevoked.
	UnknownHistory bool `json:"unknown_history,omitempty"`
}
