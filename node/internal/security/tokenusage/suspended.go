package tokenusage

import (
	"context"
	"fmt"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/lib/outcome"
)

// settledInterval is how soon the warning ends once its key works again, or is revoked.
const settledInterval = 5 * time.Second

var suspendedInUse = outcome.Define(outcome.Activity{
	Code:          "suspended_key_used",
	Summary:       "Suspended keys{subjects} are still being used, and were refused by {nodes}.",
	Next:          "If a program of yours needs such a key, transfer it; a personal token's user runs 'holdfast token confirm'. Otherwise revoke it. See docs/operate/leaving.md#suspended-keys.",
	AboutSubjects: true,
	Expiry:        25 * time.Hour, // covers a daily job
})

// watchSuspended has the status name the suspended tokens whose secrets are presented to this node.
func watchSuspended(h *feature.Host) {
	h.Pipeline.OnSuspended = func(id, source string) {
		causes := fsm.SuspensionOf(h.State, fsm.KeyOf(fsm.OwnedToken, id))
		from := "a Unix socket"
		if address := pipeline.Address(source); address.IsValid() {
			from = address.String()
		}
		h.Outcomes.Report(suspendedInUse, id, fmt.Errorf("token %s is suspended, because %s, and was last used from %s", id, causes, from))
	}
	h.Every(settledInterval, "forget the use of suspended keys", func(context.Context) error {
		for _, f := range h.Outcomes.Failures() {
			if f.Code == suspendedInUse.Code && fsm.SuspensionOf(h.State, fsm.KeyOf(fsm.OwnedToken, f.Subject)) == 0 {
				h.Outcomes.Report(suspendedInUse, f.Subject, nil)
			}
		}
		return nil
	})
}
