package outcome

import (
	"maps"
	"slices"
	"time"
)

// Activity is a kind of work that can fail, and what the status then says.
type Activity struct {
	Code string // of the problem; docs/operate/cluster.md lists it
	// Summary is one or more sentences. In it, {nodes} becomes "node a" or "nodes a, b",
	// and {subjects} becomes " (x, y)", or nothing if the caller may not see them.
	Summary  string
	Next     string // what the operator should do; {node} becomes a name for a command
	Critical bool   // otherwise it is a warning
	// PublicSubjects shows the subjects also to callers who may not see the errors.
	PublicSubjects bool
	// AboutSubjects makes them the subjects of the problem, which are otherwise the nodes.
	AboutSubjects bool
	// OwnEvent means that the work emits an event when it fails, so cluster.problem is left out.
	OwnEvent bool

	// After is how long it must go on failing to be a problem. With 0, one failure is enough.
	After time.Duration
	// Expiry, if set, forgets a failure that has not recurred for so long. It is for work that
	// nothing retries, and which therefore may never report a success.
	Expiry time.Duration
}

var activities = map[string]*Activity{}

// Define declares an activity. Call it in a package-level declaration.
func Define(a Activity) *Activity {
	if activities[a.Code] != nil {
		panic("outcome: two activities have the code " + a.Code)
	}
	activities[a.Code] = &a
	return &a
}

// Activities returns all that are defined, in the order of their codes.
func Activities() (all []*Activity) {
	for _, code := range slices.Sorted(maps.Keys(activities)) {
		all = append(all, activities[code])
	}
	return all
}

// Background is any work without an Activity of its own. The subject says what the work
// does, as in "renew certificates".
var Background = Define(Activity{
	Code:           "background_failing",
	Summary:        "Background work{subjects} keeps failing on {nodes}.",
	Next:           "Fix the cause; the work is retried by itself. The node's log has the details.",
	PublicSubjects: true,
	After:          15 * time.Second, // outlasts an election, or the restart of a peer
})
