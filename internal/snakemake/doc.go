// Package snakemake turns a job of Snakemake's generic cluster executor into a task that
// needs no shared file system, and writes the profile that calls the CLI.
//
// Snakemake is left to believe that the workflow's directory is shared. The job's own
// Snakemake reads the Snakefile again, so it must see the user's tree:
//
//   - tree.go lists the tree. A file is sent with its content or withheld. A withheld file
//     exists in the task with its size and time, but cannot be read.
//   - parts.go divides the tree into archives that later jobs use again.
//   - links.go keeps symbolic links, and absolute.go the user's absolute paths.
//   - plan.go has the user's Snakemake resolve each job, through plan.py. In the task, plan.py
//     resolves it again with the same directory listings, and stops it if the two differ.
//   - forkserver.py imports Snakemake once for all jobs of a run, on the user's machine.
//   - launch.py runs in the task, around the job script.
//   - results.go brings back the declared files. The task has no say in which those are.
//
// The comparison covers a job's files, wildcards, parameters and expanded command. It cannot cover what a
// command finds out while it runs, or the parameters that a group computes from its own outputs. Nor can
// it detect an edit of the Snakefile during a run, because Snakemake does not reveal the commands and
// unnamed parameters that it first planned.
//
// The package starts no goroutines.
package snakemake
