package history

// Status is what a node's cluster status says is wrong.
type Status struct {
	// Name is the node's own. One that has replaced another is sampled under the other's.
	Name     string    `json:"name,omitempty"`
	Problems []Problem `json:"problems,omitempty"`
}

// Problem is a problem with one of its subjects, if it has any.
type Problem struct {
	Code    string `json:"code"`
	Subject string `json:"subject,omitempty"`
}
