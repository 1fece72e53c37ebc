package client

import "time"

// ClusterProblem is something that is wrong with a cluster now. It lasts until its
// cause is gone, unlike an alert. A status has at most one with each code.
type ClusterProblem struct {
	Code     string     `json:"code" doc:"Stable, for programs; later releases may add codes"`
	Severity string     `json:"severity" enum:"warning,critical"`
	Summary  string     `json:"summary"`
	Cause    string     `json:"cause,omitempty" doc:"The underlying error, if the caller may see it"`
	Next     string     `json:"next" doc:"What to do about it"`
	Since    *time.Time `json:"since,omitempty" doc:"When it began, if that is known"`
	Subjects []string   `json:"subjects,omitempty" doc:"The first 100 nodes, services or workspaces that it concerns and the caller may see"`
}

// BucketStatus describes the files in the bucket of the setting storage.s3.
type BucketStatus struct {
	Chunks  int   `json:"chunks"`
	Bytes   int64 `json:"bytes"`
	Failing bool  `json:"failing" doc:"A server cannot use the bucket"`
}
