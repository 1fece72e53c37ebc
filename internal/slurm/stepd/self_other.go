//go:build !linux

package stepd

import "errors"

// ReadSelf returns nil, since jobs run on Linux.
func ReadSelf() (*Self, error) { return nil, nil }

// FailJob does nothing outside a job.
func FailJob(string) {}

// ReadRecord fails outside a job.
func ReadRecord() (Record, error) { return Record{}, errors.ErrUnsupported }
