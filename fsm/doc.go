// Package fsm is the replicated state of a cluster: tasks, nodes, tokens and
// settings, and the commands that change them. Every node applies the same log
// to it and gets the same state, down to the hash (promise P9).
//
// # Areas
//
// A file is named AREA.go or AREA_topic.go. From the top down:
//
//	hooks      what follows each event, in order, and the steps of a restore
//	snapshot   writing and reading snapshots; backups and their preview
//	admin      commands that visit many areas: users, namespaces, transfers, the time
//	sched      claims, preemption, failing nodes and units, views of the plan and the queue
//	job        jobs and schedules
//	workspace  workspaces, templates, preview links
//	volume     volumes and working copies
//	task       submitting, the queue, fit, quotas, attempts, the archive; workers joining and leaving
//	result     tasks' files, uploads, past attempts
//	blob       blobs and images
//	cluster    settings, the CA, alerts, notes on nodes, the ledger
//	access     tokens, users, roles, sessions, keys, secrets, namespaces
//	store      State, machine, tables, the command registry, decoding, frames
//	spec       Spec, Shape, IDs, amounts, validation; no state
//	levels     every feature level, with what it changed
//
// An area calls functions, and writes tables, only of itself and of lower areas. It may name any
// type or constant, read any table, and call a hook (TestAreasCallOnlyDownward). The packages in
// internal know nothing of the state.
//
// A level is compared, by >= or <, with a constant from levels.go or a table's Level. Every
// branch for an old level stays, because old logs still take it.
//
// # What it must not do
//
// No clock, randomness, goroutine, channel, logging, input or output, and no
// order of a map anywhere: TestPackageIsPure reads the syntax and fails on
// them. Time is the batch's, given by the leader, and falls only by CmdSetTime. A bad
// command is answered by a Result and leaves the state as it was. What this
// release does not know (a command type, version, field or format) is an error
// of Apply, and the node stops: skipping it would make replicas differ.
//
// # Unknown fields
//
// An older release must not guess. A newer one writes new fields, types and
// versions only after SetFeatureLevel, which needs every registered node to
// know the level, so an old node sees them only if it was left out, and then it
// stops. Whatever an older release has written stays readable: fields are
// added with new numbers and are absent in old input, numbers are never used
// again, golden files of every version are decoded by the tests. A leader
// passes what other nodes send through CheckForeign, so that nobody can put into
// the log what would stop every replica.
//
// # Formats
//
// Everything is core deterministic CBOR with integer keys (RFC 8949, section
// 4.2.1). The envelope of a command is Command; the bodies stand beside the
// command types. Batches are described at EncodeBatch, snapshots in store_frames.go
// and snapshot_record.go. The hot formats (envelope, Submit, Assign, Report, task
// records) are read by a strict reader (internal/wire) that refuses any other
// encoding of the same values; for the others the general library is set to
// refuse duplicate keys, tags and indefinite lengths.
//
// # Tasks
//
// A task is Queued or Running, and then in one of four terminal states for
// ever. Invariants, checked by the model test after every batch:
//
//   - accepted = queued + running + ended, over the cluster's life;
//   - a task runs on one node, by its last attempt, and an attempt's number is
//     used once: it is the fencing token (P2, P3);
//   - a node's use is the sum over its running and stopping attempts, and
//     never over what it has, unless it registered again with less;
//   - a line (class) is in the order of task IDs, whoever came back when;
//   - a task's timer is a function of its recorded fields.
//
// Within those two states:
//
//	            Assign              Report
//	ready ----------------> running --------> ended
//	 | ^                       |
//	 v | Tick, when due        | failure, loss or PostponeAttempt
//	not ready <----------------+
//
// A ready task is in its class's line, where PlanView sees it and Assign takes it.
// A queued task is not ready in four cases:
//
//   - it is in the backoff after a failure;
//   - it is postponed, because something that it needs is not there (task_postponed.go);
//   - an earlier attempt is stopping;
//   - it was restored from a backup, and has not been released (admin_takeover.go).
//
// An attempt is superseded when it ceases to count: by a cancel, a postponement or the
// backstop of the run timeout. If its worker is alive, it is then stopping. It keeps its
// share of the worker's capacity, and no other attempt of the task starts, until the worker
// reports it, restarts, is lost or is removed. A task that its job holds (Shape.Held)
// stays ready, and the scheduler passes over it.
//
// A cancelled attempt with a writable host mount also lingers, until it has certainly ended, and
// the jobs that follow it wait for that (task_lingering.go).
//
// Work that is still wanted is recalled instead of superseded (task_recall.go). Its attempt counts
// until the worker reports it, and the task is ready again at once if that had not begun.
//
// Short tasks of an array are assigned before there is room for them, and look queued until they have
// begun (task_early.go). Only one that has certainly not begun gets the same attempt number again.
//
// A gang is one task in the queue, and several on its workers (task_gang.go).
//
// The state does not decide why a task waits. Package node/internal/work/waiting derives that.
//
// Attempts end by failure (exit status, signal, timeout, memory, start), which
// counts toward RetryLimit and waits for the backoff, or are lost with their
// worker (loss, restart, removal, shutdown), which counts toward
// MaxLostAttempts alone, and fails a task that must not be repeated (task_repeat.go).
// With RetryExitCodes, any other failure is final. A postponed
// attempt counts toward neither. The queue timeout counts all the time that a task is ready or
// postponed, over all attempts, but no backoff.
//
// Terminal tasks are kept for readers, the newest FinishedKept of them.
//
// # Tables
//
// Every resource other than tasks and nodes is a Table: an immutable search tree,
// so a write copies one path and readers and snapshots need no lock. A resource's
// file registers it with DefineTable and its commands with DefineCommand. See
// "Adding a resource" below.
//
// # Requests
//
// A command with a request ID takes effect once: its result is remembered, and
// the same ID is answered by it, also within one batch. The newest
// RequestIDsKept results are kept (262,144: five seconds of the greatest rate,
// minutes of a usual one), so a retry must come within that window. Only
// commands that took effect are remembered: a refusal left the state as it
// was, and its retry may succeed. The ID alone is the key: whoever makes IDs
// out of clients' keys must mix in who asked.
//
// # Locks
//
// State has one lock; methods take it themselves and call no other code while
// they hold it. Apply holds it for one batch, readers for one answer (List and
// snapshots for a few pages at a time). What readers get is a copy or never
// changes. machine has no lock and is only reached under State's.
//
// A Snapshot is taken in a time that does not depend on the number of tasks.
// It remembers a generation; machine.touch saves the old value of a task that
// changes for the first time since, unless its page is written already. Only
// the goroutine that writes the snapshot may call its methods.
//
// # Adding a resource
//
// A replicated resource is one new file each in the state, the API (package api), the SDK and the CLI.
// Here it is AREA_widget.go, in an area that is no lower than anything it calls. Snapshots, backups and
// the state hash include the table from then on.
//
//	type Widget struct {
//		Name      string `cbor:"1,keyasint"`
//		CreatedAt int64  `cbor:"2,keyasint,omitempty"`
//	}
//
//	var Widgets = DefineTable(Table[Widget]{
//		Name: "widgets", Section: 190, Level: WidgetLevel, Backup: BackupMerge,
//		Key: func(w Widget) string { return w.Name },
//	})
//
//	type CreateWidget struct {
//		Name string `cbor:"1,keyasint"`
//	}
//
//	func (c *CreateWidget) validate() error { return validateText("name", c.Name, 1, maxNameBytes) }
//
//	var CmdCreateWidget = DefineCommand(190, "create_widget", WidgetLevel, func(tx *Tx, c *CreateWidget) Result {
//		if _, ok := Widgets.Get(tx, c.Name); ok {
//			return refuse(CodeExists, "widget %q already exists", c.Name)
//		}
//		Widgets.Put(tx, Widget{Name: c.Name, CreatedAt: tx.Now()})
//		return Result{}
//	})
//
// Follow these rules:
//
//   - Take unused section and command numbers below 200; the rest are for tests. A duplicate panics at
//     startup. Never reuse a released number or CBOR key.
//   - Add WidgetLevel = 15 to levels.go: that is the first level that no release has shipped. Until the
//     cluster reaches it, nodes refuse the command and name the nodes to upgrade. An older command must
//     not write to the table before then. A field added to an older command needs omitempty and a
//     featureLevel method on the body (see DefineCommand).
//   - "go test ./fsm -run TestGoldenRegistry -update" writes the golden files of new and extended
//     commands and tables.
//   - Every command must take effect in a recorded log. End one of its tests with r.record("widgets"),
//     and run that test with -update, which writes the log to testdata/logs.
//   - To act on an event in a lower area, such as a task's end, add a call at the end of its hook in
//     hooks.go.
//   - Commands are deterministic: no clock, randomness or map iteration. The proposer makes IDs and
//     ciphertext.
//   - A command must fit in 512 KiB, with at most 10,000 items per list and 64 per map. Bound the
//     number and size of rows.
//   - Rows are shared with readers: clone a slice or map before changing it.
//   - A command may read any table, and write those of its own and lower areas. From the area task up,
//     it may change tasks (tx.Submit, tx.applyCancel, tx.tasks). A refusal undoes table writes but not
//     task changes, so change tasks last. What must be stored despite a failure, such as a failed
//     login, needs an OK result; Result.Count can carry the outcome.
//   - The API turns CodeInvalid, CodeNotFound, CodeExists and CodeConflict into problems with your
//     message.
//   - Node code reads with Get, List (by prefix) and Scan (for paging). Use keys like namespace/name,
//     and a second table as an index. ChangeTable announces writes, and Changed compares a table in two
//     State.View results.
//   - A table's Backup says how a backup is restored; a step in the hook onRestore can reconcile
//     tables. If a restore would lose its rows, requireNew must refuse.
//   - If users name its rows, add a kind to node/internal/work/partialrestore, so that --only and a
//     restored namespace bring them back.
//   - If rows refer to blobs or to tasks' outputs, give the table Refs, or that content is collected.
//     Tests fail until store_refs_test.go has a case for the table, or lists it as keeping nothing.
//   - New stored data needs a case in node/internal/tests/featuretest/deletedcases_test.go: a table, an
//     entry of the data directory, or a cache. TestDeletedNamespaceLeavesNoMarker then checks that it
//     goes with its namespace, and that a namesake cannot reach it. Key a cache by the namespace's
//     lifetime.ID rather than its name, and let package sweep sweep it.
//   - A table whose rows have an owner belongs in admin_inventory.go, admin_transfer.go and
//     admin_user.go. Tests fail until it is listed.
//   - Encrypt credentials with node/internal/security/keyring, and wrap their table in DefineSealed so
//     that they survive rotation.
//   - In tests, newLatestRig gives a state at the newest level and restoreBackupOf restores another
//     rig's backup into it.
//
// # Changing a decision
//
// Two kinds of tests keep the outcome of old logs:
//
//   - TestRecordedLogsKeepTheirOutcome replays the recorded logs, with restarts, restores and an
//     upgrade. Below the newest released feature level it takes a sample; TestEveryLogAtEveryLevel, in
//     the full run, takes all. If either fails at a released level, put the change behind the newest
//     one. At that level, check that the printed commands should now end differently, and run the first
//     with -update.
//   - A level gate that no log shows gets a case in levels_gates_test.go. After freezing a level, write
//     its missing golden files with "go test ./fsm -run 'TestRecordedLogs|TestReleasedLevels' -update",
//     which never replaces those of a released level.
package fsm
