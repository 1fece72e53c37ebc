package client

// FoundItems says where a step gets its items once an earlier one has succeeded. It has
// exactly one of Lines, Rows and Files.
type FoundItems struct {
	From  string `json:"from" doc:"A step, a task ID, or a job ID, which stands for that job's last step"`
	Lines string `json:"lines,omitempty" maxLength:"1024" doc:"An output with an item in each line. Those of an array's tasks are joined"`
	Rows  string `json:"rows,omitempty" maxLength:"1024" doc:"Like lines, for a CSV, TSV or JSON file"`
	Files string `json:"files,omitempty" maxLength:"2048" doc:"PATTERN[:NAME] of the outputs that are the items, as in each_file"`

	Separator  string `json:"separator,omitempty" doc:"With rows: as in a job file"`
	HeaderLine int    `json:"header_line,omitempty" minimum:"0" doc:"With rows: as in a job file"`
	OddRows    string `json:"odd_rows,omitempty" enum:"keep,skip" doc:"With rows: as in a job file"`

	Columns []string `json:"columns,omitempty" maxItems:"256" doc:"With rows: as in a job file"`

	Inputs      []string `json:"inputs,omitempty" maxItems:"64" doc:"The inputs of each item, as in each_input"`
	Directories []Input  `json:"directories,omitempty" maxItems:"64" doc:"For each of inputs that starts with a local directory, that directory"`
}
