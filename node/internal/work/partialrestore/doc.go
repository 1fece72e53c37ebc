// Package partialrestore gives a cluster that is in use single things back from a backup.
//
// A kind describes one sort of thing: how to list it, how to recognize it in the cluster, and which rows it
// becomes. A plan applies the kinds to a request. It is a function of the two states, and changes nothing.
// Where it refuses, it says how to amend the request; following that advice gives the commands in the list
// of what the cluster lacks.
//
// The Service then stores the plan's files, and proposes its rows as one fsm.Restored, which takes effect
// whole or not at all. Files come first, so what an abandoned restore leaves is unused content, which expires.
//
// A restored thing is created anew. It never passes to another user, namespace or volume just because
// that has the old name: see fsm.Original.
//
// 'backup restore-workspace' is such a restore of one workspace (workspace.go). The workspace manager
// chooses the owner, because that takes the policy, and starts the workspace afterwards.
//
// The leader runs one duty, which drops the remains of abandoned restores. There are no locks.
package partialrestore
