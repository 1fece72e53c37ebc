//go:build !linux

package supervisor

// ReadSelf returns nil, since jobs run on Linux.
func ReadSelf() (*Self, error) { return nil, nil }

// FailJob does nothing outside a job.
func FailJob(string) {}
