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
//   - A workspace that a node suspends with processes runs again, unless its user stops it.
//
// Every decision is a pure function. The replicated ones are in fsm/workspacelife.go and
// workspacehome.go, and those about a start and about copies in launch.go, restore.go and decide.go.
// Three packages have the rest:
//
//	lifecycle   the states of an attempt on its node, which its doc.go draws
//	pressure    which workspaces on a node start, sleep or are evicted
//	control     the leader's duties
//
// TestWorkspaceModel runs them through random histories, and testdata/life has examples.
// The other files carry the decisions out:
//
//	on any server    origin.go, remote.go, removal.go, notice.go
//	for the leader   balance.go, suspend.go, sweep.go, collect.go, layers.go
//	events           instance.go, activity.go, monitor.go, sleep.go, pressure.go, shutdown.go, endings.go
//	effects          effects.go, open.go, save.go, finish.go, loss.go
//	for memory       memory.go, restore.go, memorydirs.go, agents.go
//	for volumes       volume_origin.go, volume_mount.go, volume_save.go, volume_rescue.go
//
// A named volume that is written has a working copy of its own, under the same invariants. It
// is recorded in fsm.Volume, so that it outlives its writer, which may be any task.
//
// Package savefile is the format of a save, and package copystore keeps a node's copies.
// Package agentstore keeps the programs that memory images need.
// level2.go serves workspaces from before they were durable.
//
// One loop on each node starts saves and endings. Each save and each effect has its own
// goroutine. Each server has one that stores programs.
// Lock order: instance.saving, then Service.mu. memoryDirs.mu is taken before the locks of
// the disk's budget.
package workspace
