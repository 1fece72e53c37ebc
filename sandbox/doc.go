// Package sandbox runs one attempt of a task in isolation on Linux: spec in,
// streams, result out. It knows nothing of clusters.
//
// Runtime starts sandboxes on the host's kernel. GVisor starts them on a kernel of their own
// (package guest, and docs/internals/design.md). Callers know either as an Instance.
//
// # Processes
//
// This package runs in the node, which is root. Every other process is the same program, and
// has its code in the internal package that is named beside it. RunIfChild dispatches to them.
//
//	node (this package)
//	 ├─ exec ─> launcher (launcher)                      root only of its own user namespace
//	 │           └─ clone3 ─> init (rawclone)            PID 1 of a sandbox, with a socket to the node
//	 │                         ├─ clone ─> command       may be the self-test (prover) or sudo (sudo)
//	 │                         └─ clone ─> supervisor (rawclone) ─ clone ─> command of Exec
//	 ├─ clone ─> cleanup process (rawclone)              lifts CPU quotas after the node's death
//	 ├─ clone ─> freeze guard (rawclone)                 ends a freeze whatever becomes of the node
//	 ├─ exec ─> namespace holder (holder)                one is PID 1 of all gVisor sandboxes
//	 └─ exec ─> starter (starter) ─ exec ─> runsc ─> gVisor's kernel ─> agent (guest)
//
// What they share is in three more packages: protocol has their messages, layout the paths and
// default limits that a task sees, and linux the helpers for system calls. The packages broker,
// netns, gateway, loopfs, rootlayers, etcfiles, stdio and traces run in the node.
//
// # Areas
//
// A file is named AREA_topic.go. An area uses functions and variables only of itself and of lower
// areas, and may name any type or constant. The two runtimes use nothing of each other.
// TestAreasCallOnlyDownward enforces both rules. From the top down:
//
//	child     the dispatch to the other processes
//	selftest  Prove, Examine, and the trial of volumes
//	gvisor    GVisor and Guest
//	native    Runtime, Sandbox, Process, Parked, and the pool of inits
//	run       what follows a running sandbox of either runtime: streams, memory, time limits
//	machine   what both runtimes need of the host: cgroups, the launcher, deadlines
//	net       Gateway, and a member's Interface
//	mounts    what a sandbox is given, opened as detached mounts
//	files     Files, and the steps of a build
//	volume    Volume, and root file systems
//	host      what the machine can do
//	spec      Spec and its validation, Result, and the interfaces
//
// # A native sandbox
//
// The node opens what needs the host's root: the grants, as detached mounts,
// and the cgroups, as descriptors. It never forks.
//
// The launcher is this program once more, started early. It is root of its own
// user namespace and nobody on the host, and PID 1 of its own pid namespace: it
// dies with the node, and every sandbox dies with it. For each attempt it
// writes a script, a table of system calls, and clones an init that executes
// the table.
//
// The init enters the cgroups, takes a copy of the root that the launcher built
// once, gives up user, capabilities and system calls, and only then asks
// the node for the task. So policy is in force before a byte of the task is read, and no other
// process but the node and this init ever sees the command and its environment.
// When the command ends the init reports and the node kills it, which kills the
// rest. First it waits for their output or, after Stop, for the grace period (native_grace.go).
//
// Exec has the init fork further commands, which so inherit all of that. Each has
// one goroutine per output, which ends within a second of the sandbox.
//
// A pool keeps some inits ready, as many as were lately asked for at a time
// (Config.Warm to Config.WarmMax), with the limits of the last task. None has
// had a task: other limits are set, grants attached and the size of /tmp changed
// when the task comes. Where the pool is empty, or fails, or a grant is writable
// outside of /tmp, the same code runs cold. While tasks have secrets, one more
// init waits with an empty file system for them.
//
// The scratch folder, if it is to be kept, is read when nothing of the attempt runs
// any more, and before its result is out (run_keep.go).
//
// With Spec.Reusable, an init that is left alone prepares for another task instead of ending. Park then
// checks or resets all that a task can leave (package traces). The next attempt gets the init, with new
// streams, only for the same owner, limits, image and Volume (native_reuse.go).
//
// Otherwise three things outlive an attempt, because the kernel takes longest to make and to
// remove them: the files that show its CPUs (machine_sysview.go) and, for its owner alone, its cgroups
// (cgroup.Manager.Release) and a network namespace in which nothing happened (native_netreuse.go).
//
// What used more than its CPU quota cannot die before its turn comes again. So the
// quota is lifted with each kill, and after the node's own death by the cleanup process.
//
// A sandbox with devices always starts cold, with a /dev and a /sys that the node has built
// for it (mounts_devices.go). So does one that may run containers, which has fewer isolation layers
// (native_containers.go).
//
// The node opens netlink sockets for a task and sets the setgid bit of its
// directories and some of its ACLs, on one goroutine for each init (package broker).
//
// Sandboxes of one account can share an IPC namespace, which the node keeps within their
// memory limits (native_sharedipc.go).
//
// Freeze holds a volume still for a save. The freeze guard makes and ends the
// freeze, so that it never outlasts the node or the sandbox.
//
// A node that is stopped, not dead, cannot kill anything: so the launcher
// holds each sandbox's Deadline, and freezes or kills it then. Extend sets one more
// deadline, at which the launcher takes every sandbox along.
//
// # Isolation layers
//
// Each is tested with the others up, and most also by switching it off:
// namespaces (user, pid, mount, net, ipc, uts, cgroup, time) and a pivoted
// read-only root; a host user per attempt and a user namespace with only that one; no
// capability in any set, locked securebits, no_new_privs; no user namespaces
// below, twice (a limit of zero, and seccomp); Landlock behind the read-only
// mounts; seccomp against what is left of the kernel's surface; memory with
// swap and tmpfs, CPU and processes by cgroups. Prove has this program try to
// get out of real sandboxes before a node takes tasks, and Examine for whoever
// asks whether a machine can isolate.
//
// Known edges: no quota on a writable grant; sockets and FIFOs in a grant work
// where their mode allows; the command sees the machine's /proc/meminfo,
// /proc/stat and the like; locks on system files, and inotify, reach across
// sandboxes.
//
// docs/internals/isolation.md summarizes the defences. The tests named TestAttack... try each attack,
// and switch off the layers that stop it.
//
// # Invariants
//
//   - No process runs in a namespace that maps the host's user 0. Only the ID-mapped
//     layers of an Overlay show that user's files as the sandbox's own. Every living
//     attempt has a host user ID of its own, the only one in its user namespace.
//   - The namespaces of mounts, network and processes belong to the launcher's
//     user namespace, where the command's user is nobody.
//   - A path of the host is looked up once, without following symbolic links;
//     afterwards only descriptors are used.
//   - After Wait no process of the task is left, except killed ones that are stuck in a
//     grant (native_stuck.go), and no goroutine holds its
//     streams. Unless they are parked, its init and mounts go a moment later, and its cgroups go or are
//     another's; Close waits. The command writes to the host's disk only in its
//     writable grants and its Volume. The node adds temporary mount points beside a RootFS.
//   - An attempt that has ended cannot reach its init's next one, nor can its Deadline. The
//     next Deadline is in force before the task is handed over.
//   - A network namespace has no interface but lo and a member's TUN device. What leaves it is passed on by
//     whoever holds the sockets of Spec.Proxy, a Gateway or an Interface; then it is not used again.
//   - What cannot be enforced makes Start fail. Three layers that stand behind
//     others may be missing (host_weaker.go), each only if Config.AllowMissing names
//     it; then every Result says so.
//
// # Goroutines and locks
//
// A Sandbox has one goroutine (watch) until its end, and one per stream; a token
// (stream.busy) says which of them has the stream's content in hand. A
// Runtime has one per launcher, bound to the thread that started it,
// one that passes deadlines on to it, one more for each that died, until it is gone,
// and one that fills the pool, from the first Start to Close.
// Lock order: machine.launching, Runtime.mu, machine.state; launcherClient.mu and Sandbox.mu
// are leaves, held while none of the others is taken. ipcShares.mu and ipcShare.mu come before those two.
package sandbox
