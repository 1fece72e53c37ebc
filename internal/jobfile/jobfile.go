package jobfile

import (
	"bytes"
	"fmt"
	"io"

	"holdfast/client"
	"holdfast/internal/textfile"
)

// JobFile is a job whose steps may refer to local files.
type JobFile struct {
	Name  string     `json:"name,omitempty"`
	Steps []FileStep `json:"steps"`

	Env map[string]string `json:"env,omitempty" doc:"Variables of every step; a step's own env takes precedence"`
}

// FileStep is a step of a JobFile.
type FileStep struct {
	client.StepSpec
	EachFrom  string   `json:"each_from,omitempty" doc:"A step, task or job among whose outputs each_line, each_row and each_file look, once it has succeeded"`
	EachLine  string   `json:"each_line,omitempty" doc:"A file whose lines become lines"`
	EachRow   string   `json:"each_row,omitempty" doc:"A CSV or TSV file whose rows become items, or a JSON array or JSON Lines"`
	EachFile  string   `json:"each_file,omitempty" doc:"With each_from: one task per output that this PATTERN[:NAME] matches, with the file as an input and its path as the line. A pattern that ends with / matches directories"`
	EachInput []string `json:"each_input,omitempty" doc:"PATH[:NAME] of an input of each item, in which {} is its line and {COLUMN} a value. With each_from, PATH is STEP:PATH for an output, or starts with a local directory or an s3:// prefix"`

	Separator  string `json:"separator,omitempty" doc:"What separates the values of each_row: tab, space, or one of , ; | :"`
	HeaderLine int    `json:"header_line,omitempty" doc:"The line of each_row that names the columns, from 1"`
	OddRows    string `json:"odd_rows,omitempty" enum:"keep,skip" doc:"What becomes of rows of each_row that look like comments, units, totals or a count of rows; default refuse the file"`

	Columns []string `json:"columns,omitempty" doc:"The names of the columns of an each_row that has no header"`
}

// Decode reads the one job in text. The file's name selects the format, and starts every error.
func Decode(name string, text []byte) (file JobFile, err error) {
	d := textfile.NewDecoder(name, bytes.NewReader(text))
	switch err := d.Decode(&file); {
	case err != nil && err != io.EOF:
		return file, err
	case len(file.Steps) == 0:
		return file, fmt.Errorf("%s has no steps: see holdfast job submit --help", name)
	case d.Decode(&struct{}{}) != io.EOF:
		return file, fmt.Errorf("%s has more after its first job: a job file holds one", name)
	}
	for i, step := range file.Steps {
		if step.EachLine != "" && step.Lines != nil {
			return file, fmt.Errorf("%s: step %q has both lines and each_line", name, step.Name)
		}
		if step.EachRow != "" && (step.EachLine != "" || step.Lines != nil || step.Items != nil) {
			return file, fmt.Errorf("%s: step %q has each_row, so it cannot have lines, each_line or items", name, step.Name)
		}
		if step.EachRow == "" && step.HasTableOptions() {
			return file, fmt.Errorf("%s: step %q has separator, header_line, columns or odd_rows, but no each_row", name, step.Name)
		}
		if field, err := file.Steps[i].UseFound(); err != nil {
			field = fmt.Sprintf("steps[%d].%s", i, field)
			return file, &textfile.Error{File: name, Line: textfile.Line(text, field), Field: field, Err: err}
		}
	}
	return file, nil
}
