// Package workspace is the life cycle of workspaces: tasks that keep their files and
// only serve sessions.
//
// A workspace's files exist in two forms. Its working copy is a volume on one node,
// its home. Its last save is a blob. The copy is dirty from the moment that an attempt
// opens it until a complete save has followed the end of its sandbox.
//
// fsm.WorkspaceRecord joins all that the state knows of a workspace, and names its phase:
//
//	          start            assign              open
//	stopped ---------> queued --------> starting --------> running
//	 ^   ^              ^  ^               ^                | | |
//	 |   |       rescue |  |        assign |                | | |
//	 |   |              |  |               |   interruption | | |
//	 |   |              +--|----------- waiting <-----------+ | |
//	 |   |                 |               ^     drain        | |
//	 |   |                 +---------------|------------------+ |
//	 |   |  rescue                   start |                    |
//	 |   +----------------------------- unsaved <---------------+ cancel; failed final save
//	 +----------------------------------------------------------+ stop
//
// In unsaved and waiting, only the home has the latest files. A rescue is the leader's
// save of such a copy. A workspace that leaves a dirty copy is rolled back to its last
// save. That copy is then abandoned, and is recovered as a named save if its node returns.
//
// Invariants:
//
//   - A copy is on disk and recorded before a command can change it.
//   - Only the current attempt records a copy or a save, and the leader records a rescue
//     only while there is no such attempt.
//   - A dirty copy is left only if its node is down, was given up or cannot open it, or if
//     a backup is restored. Each case is announced.
//   - A node with a dirty or abandoned copy is removed only if an admin accepts the loss.
//   - A memory image is restored only onto the files of its save, and only while the copy is
//     clean. A loss of processes is announced until the workspace is used.
//
// Every decision is a pure function of the record. The replicated ones are in
// fsm/workspacelife.go and workspacehome.go, and the others in decide.go, launch.go and restore.go.
// TestWorkspaceModel runs them through random histories, and testdata/life has examples.
// The other files carry the decisions out:
//
//	on any server   origin.go, remote.go, removal.go, notice.go
//	on the leader   controller.go, balance.go, sweep.go, collect.go, layers.go
//	on the home     open.go, instance.go, save.go, stop.go, monitor.go, sleep.go, pressure.go, loss.go, shutdown.go
//	for memory      memory.go, restore.go, memorydirs.go, agents.go
//
// Package savefile is the format of a save, and package copystore keeps a node's copies.
// Package agentstore keeps the programs that memory images need.
// level2.go serves workspaces from before they were durable.
//
// One loop on each node starts saves and stops, each on its own goroutine. The leader has
// one goroutine for each step that it performs and each node that it sweeps. Each server
// has one that stores programs.
// Lock order: instance.saving, then Service.mu. controller.mu is a leaf, and
// memoryDirs.mu is taken before the locks of the disk's budget.
package workspace
