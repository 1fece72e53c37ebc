package jobfile

import (
	"bytes"
	"fmt"
	"io"

	"holdfast/client"
	"holdfast/client/textfile"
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
	EachLine  string   `json:"each_line,omitempty" doc:"A local file whose lines become lines"`
	EachRow   string   `json:"each_row,omitempty" doc:"A local CSV or TSV file whose rows become items"`
	EachInput []string `json:"each_input,omitempty" doc:"PATH[:NAME] of an input of each item, in which {} is its line and {COLUMN} a value"`

	Separator  string `json:"separator,omitempty" doc:"What separates the values of each_row: tab, space, or one of , ; | :"`
	HeaderLine int    `json:"header_line,omitempty" doc:"The line of each_row that names the columns, from 1"`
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
	for _, step := range file.Steps {
		if step.EachLine != "" && step.Lines != nil {
			return file, fmt.Errorf("%s: step %q has both lines and each_line", name, step.Name)
		}
		if step.EachRow != "" && (step.EachLine != "" || step.Lines != nil || step.Items != nil) {
			return file, fmt.Errorf("%s: step %q has each_row, so it cannot have lines, each_line or items", name, step.Name)
		}
		if step.EachRow == "" && (step.Separator != "" || step.HeaderLine != 0) {
			return file, fmt.Errorf("%s: step %q has separator or header_line, but no each_row", name, step.Name)
		}
	}
	return file, nil
}
