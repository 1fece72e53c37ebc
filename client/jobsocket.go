package client

const (
	// JobSocketPath is where a task with TaskSpec.JobSocket finds its socket, for Config.UnixSocket.
	JobSocketPath = "/run/secrets/.jobs.sock"
	// ParentLabel has the ID of the task that submitted a job through its socket.
	ParentLabel = "slurm.parent"
)
