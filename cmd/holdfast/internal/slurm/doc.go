// Package slurm translates between Slurm's commands and ordinary jobs.
//
// A batch script becomes a job of one step, whose ID is also its Slurm ID. The step runs
// as its user's host account, and has the label named by Label. What everybody may know
// about it is in its SLURM_ variables. The script, its arguments and the submitter's
// environment travel as inline secrets. The node hands them to package supervisor, which
// writes the log files, passes on signals and stands in for Slurm's commands.
//
// The other way, Rows turns job records into the lines of squeue, sacct and scontrol.
//
// The package starts no goroutines, and makes no requests.
package slurm
