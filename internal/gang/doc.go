// Package gang has what a gang's members and their nodes agree on: the addresses, the variables, and the remote shell.
//
// A member has the node's binary at RshProgram. Under that name, the binary runs the remote shell during
// initialization and exits. Go initializes packages as soon as their imports are ready, so that costs neither the time nor the
// memory of the whole binary. For that to last, this package must not import net, regexp, path/filepath, os/exec or a library that does.
//
// It knows nothing of Slurm, whose jobs on several nodes are one use of it.
package gang
