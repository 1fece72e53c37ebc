package client

import "time"

// WorkspaceStop says why a workspace has stopped.
type WorkspaceStop struct {
	Reason string    `json:"reason" enum:"requested,deadline,idle,sleep,evicted,cancelled,failed,unknown"`
	By     string    `json:"by,omitempty" doc:"Absent if the cluster decided"`
	At     time.Time `json:"at"`
}
