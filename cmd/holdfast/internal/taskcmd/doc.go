// Package taskcmd has the commands that submit and inspect tasks. Those that also accept a
// job pass it to jobcmd.
package taskcmd
