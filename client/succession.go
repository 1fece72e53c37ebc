package client

// Retirement is a node that has a successor on its host, and still has something to finish.
type Retirement struct {
	Node      string     `json:"node" doc:"Its ID"`
	Name      string     `json:"name,omitempty"`
	Successor string     `json:"successor" doc:"The ID of the worker that replaces it"`
	WaitsFor  WaitReason `json:"waits_for" doc:"What keeps it in the cluster"`
}
