// Package clispec builds task specs from flags and files, and uploads their inputs. Tasks,
// jobs, workspaces and image builds share it.
package clispec
