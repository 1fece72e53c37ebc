package client

import (
	"context"
	"strconv"
	"time"
)

// JobUsage is what a job's tasks have used.
type JobUsage struct {
	Steps    []StepUsage  `json:"steps"`
	Timeline *JobTimeline `json:"timeline,omitempty" doc:"With timeline=true"`
	Partial  bool         `json:"partial,omitempty" doc:"Some tasks have expired, or could not be read in time"`

	Slowest []SlowTask `json:"slowest,omitempty" doc:"The 10 tasks that have taken longest, in any state, without reused ones"`
}

// SlowTask says where the time of a task's latest attempt went.
type SlowTask struct {
	ID    string `json:"id"`
	Name  string `json:"name" example:"align[liver7]" doc:"Its step, with its key or index"`
	State string `json:"state"`
	Node  string `json:"node,omitempty"`

	SubmittedAt  time.Time `json:"submitted_at"`
	WaitSeconds  float64   `json:"wait_seconds" doc:"Includes earlier attempts"`
	SetupSeconds float64   `json:"setup_seconds" doc:"Getting the image and inputs; known once the attempt has ended"`
	RunSeconds   float64   `json:"run_seconds"`
	StoreSeconds float64   `json:"store_seconds"`
}

// StepUsage compares what a step's successful tasks used with what it asks for.
type StepUsage struct {
	Name     string `json:"name"`
	Measured int    `json:"measured" doc:"Successful tasks, including reused ones"`

	MedianSeconds     float64 `json:"median_seconds,omitempty"`
	MaxSeconds        float64 `json:"max_seconds,omitempty"`
	MedianMemoryBytes int64   `json:"median_memory_bytes,omitempty"`
	MaxMemoryBytes    int64   `json:"max_memory_bytes,omitempty"`

	MemoryBytes int64    `json:"memory_bytes" doc:"The step's limit"`
	Timeout     Duration `json:"timeout,omitempty" doc:"The step's limit"`
	OutOfMemory int      `json:"out_of_memory,omitempty" doc:"Tasks that failed at their memory limit"`
	TimedOut    int      `json:"timed_out,omitempty" doc:"Tasks that failed at their timeout"`

	SuggestedMemoryBytes int64    `json:"suggested_memory_bytes,omitempty" doc:"Omitted if the limit fits"`
	SuggestedTimeout     Duration `json:"suggested_timeout,omitempty" doc:"Omitted if the limit fits"`
	SuggestedBatch       int      `json:"suggested_batch,omitempty" doc:"For an array whose sandboxes cost more than its commands"`

	LongestTask string `json:"longest_task,omitempty" doc:"The ID of the task that took max_seconds"`
	LongestName string `json:"longest_name,omitempty" doc:"Its step, with its key or index"`
}

// JobTimeline divides a job's time into equal intervals. Each of its lists has the mean
// number of tasks in each interval. It shows the attempts that are on record, and no reused task.
type JobTimeline struct {
	From    time.Time      `json:"from"`
	To      time.Time      `json:"to"`
	Waiting []float64      `json:"waiting" doc:"In the queue, before or between attempts"`
	Nodes   []NodeTimeline `json:"nodes"`
	Steps   []StepTimeline `json:"steps,omitempty" doc:"The first 64 that have started a task"`
}

// StepTimeline is what the tasks of one step did.
type StepTimeline struct {
	Name         string    `json:"name"`
	Tasks        int       `json:"tasks"`
	Transferring []float64 `json:"transferring"`
	Running      []float64 `json:"running"`
}

// NodeTimeline is what a job's tasks did on one node.
type NodeTimeline struct {
	Node         string    `json:"node,omitempty" doc:"Omitted for the sum of all nodes beyond the first 32"`
	Tasks        int       `json:"tasks"`
	Transferring []float64 `json:"transferring" doc:"Getting the image and inputs, or storing outputs; known once an attempt has ended"`
	Running      []float64 `json:"running"`
}

// JobUsage measures a job's tasks, with a timeline on request.
func (c *Client) JobUsage(ctx context.Context, id string, timeline bool, opts ...CallOption) (*JobUsage, error) {
	q := c.readQuery(opts)
	q.Set("timeline", strconv.FormatBool(timeline))
	return getAs[JobUsage](ctx, c, "measure job "+id, jobPath(id)+"/usage", q)
}
