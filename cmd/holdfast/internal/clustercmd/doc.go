// Package clustercmd has the commands that operate a running cluster: its nodes, settings,
// policy, CA, events and usage.
package clustercmd
