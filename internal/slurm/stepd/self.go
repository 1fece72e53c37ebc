package stepd

import "time"

// Self is what a command that runs inside a job knows about that job.
type Self struct {
	Settings
	Started time.Time // as in Record
	Record  Record
	// Variables are those that the node and the job's options have set, whatever the script has made of them.
	Variables map[string]string
	// Environ is the command's own environment without those, for a job that it submits.
	Environ []string
	// Log is the path of the job's output file.
	Log string
}
