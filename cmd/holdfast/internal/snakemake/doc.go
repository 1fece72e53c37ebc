// Package snakemake turns a job of Snakemake's generic cluster executor into a task that
// needs no shared file system, and writes the profile that calls the CLI.
//
// Snakemake is left to believe that the workflow's directory is shared, so that it
// checks and touches the outputs. The task gets a picture of that directory in /work:
// the workflow's sources and the job's inputs with their content, and a dangling link for
// every other file. The job's own Snakemake reads the Snakefile again, so its globs must
// find the same names, while reading a file that is not an input must fail.
//
// The package starts no goroutines.
package snakemake
