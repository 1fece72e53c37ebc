package jobcmd

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
	"holdfast/internal/jobfile"
)

// readRows returns an item for each row of a step's each_row, which is at path, and says how it read the file.
func readRows(a *cli.App, path string, step *jobfile.FileStep) ([]client.Item, error) {
	o, err := step.TableOptions()
	if err != nil {
		return nil, cli.Usagef("%w", err)
	}
	name, in := "standard input", a.In
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, cli.Usagef("%w", err)
		}
		defer f.Close()
		name, in = path, f
		clispec.WatchSheet(a, path)
	}
	table, err := o.Read(name, in, jobfile.Limits)
	if err != nil {
		return nil, cli.Usagef("%w", err)
	}
	items, err := jobfile.TableItems(name, table)
	if err != nil {
		return nil, cli.Usagef("%w", err)
	}
	for _, note := range table.Notes {
		a.Warn("%s: %s", name, note)
	}
	if len(table.Columns) == 0 {
		return items, nil
	}
	var columns []string
	for _, column := range table.Columns {
		columns = append(columns, strconv.Quote(column))
	}
	a.Note("%s: %d row(s), with the columns %.1000s", name, len(items), strings.Join(columns, ", "))
	return items, nil
}

// addItems applies --each-row and --each-input to a step that has its lines.
func (s *StepFlags) addItems(a *cli.App, step *client.StepSpec) (err error) {
	if s.eachRow != "" {
		if step.Items, err = readRows(a, s.eachRow, s.fileStep(*step)); err != nil {
			return err
		}
		if err := jobfile.CheckRowVariables(step); err != nil {
			return cli.Usagef("%s: %w", s.eachRow, err)
		}
	}
	warnOfPaddedKey(a, step)
	if err := jobfile.AddItemInputs(step, s.eachInput, "", s.followLinks); err != nil {
		return cli.Usagef("--each-input: %w", err)
	}
	return nil
}

// fileStep returns a step with the flags about its items, as a job file would have them.
func (s *StepFlags) fileStep(step client.StepSpec) *jobfile.FileStep {
	return &jobfile.FileStep{
		StepSpec: step, EachFrom: s.eachFrom, EachLine: s.eachLine, EachRow: s.eachRow, EachFile: s.eachFile, EachInput: s.eachInput,
		Separator: s.separator, HeaderLine: s.headerLine, Columns: s.columns, OddRows: s.oddRows,
	}
}

// useFound applies --each-from, and the flags that go with it.
func (s *StepFlags) useFound(step *client.StepSpec) error {
	file := s.fileStep(*step)
	if field, err := file.UseFound(); err != nil {
		return cli.Usagef("--%s: %w", strings.ReplaceAll(field, "_", "-"), err)
	}
	step.Found = file.Found
	for i := range step.Found.Directories {
		step.Found.Directories[i].FollowLinks = s.followLinks
	}
	return nil
}

// addFileItems is addItems for a step of a job file in dir. It names the field at fault.
func addFileItems(a *cli.App, step *jobfile.FileStep, dir string) (field string, err error) {
	if rows := step.EachRow; rows != "" {
		if !filepath.IsAbs(rows) {
			rows = filepath.Join(dir, rows)
		}
		if step.Items, err = readRows(a, rows, step); err != nil {
			return "each_row", err
		}
		if err := jobfile.CheckRowVariables(&step.StepSpec); err != nil {
			return "command", err
		}
	}
	warnOfPaddedKey(a, &step.StepSpec)
	return "each_input", jobfile.AddItemInputs(&step.StepSpec, step.EachInput, dir, false)
}

// warnOfPaddedKey points out white space that a key hides, but that the task's variable has.
func warnOfPaddedKey(a *cli.App, step *client.StepSpec) {
	if value := paddedKeyValue(step); value != "" {
		a.Warn("the key ignores the white space around %.80q, but its task gets the value as written: remove the space unless it is meant", value)
	}
}

// paddedKeyValue returns the first such value, or "".
func paddedKeyValue(step *client.StepSpec) string {
	isPadded := func(value string) bool { return value != strings.TrimSpace(value) }
	for _, column := range step.Key {
		if i := slices.IndexFunc(step.Lines, isPadded); i >= 0 {
			return step.Lines[i]
		}
		name := client.ValueName(column)
		for _, item := range step.Items {
			if isPadded(item.Values[name]) {
				return item.Values[name]
			}
		}
	}
	return ""
}

// columnHint catches a placeholder in a command, where nothing is substituted.
func columnHint(step client.StepSpec) string {
	command := strings.Join(step.Command, " ")
	if len(step.Items) == 0 || strings.Contains(command, jobfile.RowPrefix) {
		return ""
	}
	for name := range step.Items[0].Values {
		if strings.Contains(strings.ToUpper(command), "{"+name+"}") {
			return fmt.Sprintf(`columns are not replaced in the command: use sh -c '... "$NAME"' with %s`, jobfile.ListColumns(step.Items[0].Values, jobfile.RowPrefix, ""))
		}
	}
	return ""
}

// outputHint catches a placeholder in an output, which every task would then lack.
func outputHint(step client.StepSpec) string {
	if len(step.Items) == 0 && len(step.Lines) == 0 {
		return ""
	}
	placeholders := []string{"{}"}
	if len(step.Items) > 0 {
		for name := range step.Items[0].Values {
			placeholders = append(placeholders, "{"+name+"}")
		}
	}
	for _, output := range step.Outputs {
		for _, p := range placeholders {
			if strings.Contains(strings.ToUpper(output), p) {
				return fmt.Sprintf("nothing is replaced in --output %q: use a fixed name or a pattern such as '*.out'. Each task's outputs get a directory of their own", output)
			}
		}
	}
	return ""
}
