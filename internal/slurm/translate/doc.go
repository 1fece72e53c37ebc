// Package translate translates between Slurm's commands and ordinary jobs.
//
// A batch script becomes a job of one step, whose ID is also its Slurm ID. The step runs
// as its user's host account, and has the label named by Label. What everybody may know
// about it is in its SLURM_ variables. The script, its arguments and the submitter's
// environment travel as inline secrets. The node hands them to package stepd, which
// writes the log files, passes on signals and stands in for Slurm's commands.
//
// A job of several nodes is a gang that ends with its first member. Its spec has the resources of one node.
//
// The other way, Rows turns job records into the lines of squeue, sacct and scontrol.
//
// The package starts no goroutines, and makes no requests.
//
// docs/reference/slurm.md lists the differences from Slurm. These bounds and corners are not there:
//
//   - A job's --begin may be at most 10 years ahead.
//   - scontrol update refuses a TimeLimit of 0, and a relative change of an unlimited job. UNLIMITED is
//     stored as 3,650 days. Each 100 of Nice, up to 5,000, is one step of priority.
//   - SLURM_BITSTR_LEN has no effect, since no list of indexes is cut.
//   - In a job, a site's own sacctmgr or sshare runs instead of holdfast's, if it is in the PATH and
//     outside /usr/bin.
package translate
