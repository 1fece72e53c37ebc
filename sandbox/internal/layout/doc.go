// Package layout has the paths, files and default limits that a task sees. The node and the launcher build
// them, and the prover checks them.
//
// Images and saved workspaces hold links to some of the paths, and programs depend on all of them.
// A change here is therefore a change of behaviour: see chaos/compat/testdata/golden/task-view.txtar.
package layout
