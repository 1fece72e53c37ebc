package client

import "net/url"

// RestoreOptions changes what a restore brings back.
type RestoreOptions struct {
	// KeepRevoked leaves out the users, tokens and role bindings that the cluster has ended since
	// the snapshot. A server that cannot do so refuses the restore.
	KeepRevoked bool
	// KeepEnded keeps the cluster's results of the tasks and jobs that have ended since the
	// snapshot, so that they do not run again. A server that cannot do so refuses the restore.
	KeepEnded bool
}

func (o RestoreOptions) query() url.Values {
	query := url.Values{}
	if o.KeepRevoked {
		query.Set("keep_revoked", "true")
	}
	if o.KeepEnded {
		query.Set("keep_ended", "true")
	}
	return query
}

// PreferReport is the value of the header Prefer with which a restore responds with a RestoreReport.
const PreferReport = "return=representation"

// RestoreReport is what a restore has brought back.
type RestoreReport struct {
	Added       []RestoreChange `json:"added"`                  // only the snapshot had these
	KeptRevoked []RestoreChange `json:"kept_revoked,omitempty"` // what KeepRevoked has left out
	Rerun       []RestoreChange `json:"rerun,omitempty"`        // what had begun or ended, and is queued again
	KeptEnded   []RestoreChange `json:"kept_ended,omitempty"`   // what KeepEnded has left ended
	// UnknownHistory means that the snapshot is not known to be this cluster's own. What
	// was ended on the cluster that made it has then come back, even with KeepRevoked.
	UnknownHistory bool `json:"unknown_history,omitempty"`
}
