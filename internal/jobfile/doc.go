// Package jobfile decodes the YAML or JSON file of a job, for the CLI and the dashboard.
//
// Decode opens no file: the caller resolves each_line and the paths of inputs, and
// each_row and each_input with RowItems and AddItemInputs.
package jobfile
