// Package snakemakecmd has the commands that set up Snakemake and that Snakemake calls.
package snakemakecmd
