// Package starter is the process that becomes runsc. It runs as root in a guest's jail, where it enters the
// guest's cgroups and mounts /proc, which only a process inside the pid namespace can.
//
// It does nothing outside a jail, whatever its argv[0] says.
package starter
