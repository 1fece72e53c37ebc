// Package supervisor is what runs around a Slurm batch script inside its sandbox. It is shared by the
// node and the command line, and is not meant for other programs.
//
// The sandbox has the node's binary at Program. Under the name of one of this package's programs, that
// binary runs it during initialization and exits. Go initializes packages as soon as their imports are ready, so
// a job pays neither time nor memory for most of the binary. For that to last, this package must not import
// net, regexp, path/filepath, os/exec or a library that does.
//
// The supervisor is the task's command. It reads its Payload from standard input, and then talks to
// its node in lines: see NoteRequeue, NoteStep and RecordPrefix. It starts the script, passes on signals, and gives the steps of
// srun their turns. The job's other processes write their requests to a named pipe, which works
// in a full directory. One goroutine owns the supervisor's state, and the others send it functions.
//
// Everything here runs as the job's user, so the node trusts none of it.
package supervisor
