package client

// Item is one task of an array that has its own values or inputs.
type Item struct {
	Line   string            `json:"line,omitempty" doc:"Names the item in lists, and is given in HOLDFAST_ARRAY_LINE"`
	Values map[string]string `json:"values,omitempty" doc:"Up to 256 values, given in HOLDFAST_ROW_NAME; a name has 1 to 64 of A-Z, 0-9 and _"`
	Inputs []Input           `json:"inputs,omitempty" maxItems:"64" doc:"Inputs beside the step's, from path or blob; HOLDFAST_ARRAY_INPUT names the first"`
}
