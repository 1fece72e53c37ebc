// Package stepd is what runs around a Slurm batch script inside its sandbox. It is shared by the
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
//
// # Several nodes
//
// Such a job is a gang, and each member has a supervisor. Only the first runs the script and gives steps their
// turns. The others are its followers: they start what the first node asks for, and end what a step has left.
// srun always runs on the first node, with the PMI server. On each other node of its step it starts one process, which
// runs the same code for that node's tasks, and sends back their output. When the script has ended, the
// first supervisor asks the others for their memory kills and refusals, which fail the job as its own do.
//
// # What a step holds
//
// A step starts as soon as it fits, even if an earlier one still waits, and gets its number then. For
// each resource on each of its nodes, the first rule that applies decides:
//
//   - CPUs: its own --cpus-per-task for each task; with --exact or --exclusive, one for each task; all.
//   - Memory: its --mem, --mem-per-cpu or --mem-per-gpu; the same option of the job, applied to what
//     the step holds. With --mem=0 it holds none.
//   - GPUs: none with --gres=none; --gres; --gpus-per-node; --gpus-per-task for each task; --gpus; as
//     many as the job has asked for. It inherits the job's last three options, but not --gres.
//
// A step gets the first free GPUs. One with --overlap gets the job's first GPUs. Tasks and --gpus are
// spread evenly over a step's nodes, and the first nodes get one more.
package stepd
