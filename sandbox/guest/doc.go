// Package guest is the agent that runs as PID 1 in a gVisor sandbox.
//
// gVisor restores only the descendants of PID 1, and does not see changes that the host
// makes to its files. So commands start here, and file operations happen here.
//
// The agent is root, and runs each command as its own user. It takes requests only from
// the node's end of the sandbox's link and with the node's key, so other users cannot borrow root.
// Everything in it is part of a memory image, and carries on after a restore.
//
// With agent.Run.Docker it also runs the Docker daemon, adapts it to gVisor, and starts containers again.
//
// One goroutine reaps processes, one guards the memory limit, and each connection has one.
// The guard polls only while memory grows, which the node reports.
package guest
