package jobfile

import (
	"slices"
	"strconv"
	"strings"

	"holdfast/client"
	"holdfast/internal/textfile"
)

// TableOptions returns how a step's each_row is read, whether it is submitted or found.
func (s *FileStep) TableOptions() (o textfile.TableOptions, err error) {
	used := s.usedColumns()
	o = textfile.TableOptions{HeaderLine: s.HeaderLine, Columns: s.Columns, OddRows: s.OddRows}
	o.Uses = func(column string) bool { return slices.Contains(used, client.ValueName(column)) }
	o.Separator, err = textfile.ParseSeparator(s.Separator)
	if err != nil {
		return o, err
	}
	if err := o.Check(); err != nil {
		return o, err
	}
	_, err = CheckTable("--columns (columns)", &textfile.Table{Columns: s.Columns})
	return o, err
}

// HasTableOptions reports whether a step has a field that needs each_row.
func (s *FileStep) HasTableOptions() bool {
	return s.Separator != "" || s.HeaderLine != 0 || s.OddRows != "" || len(s.Columns) > 0
}

// usedColumns returns the value names of the columns that a step's command, key, inputs and partners name.
func (s *FileStep) usedColumns() []string {
	names := slices.Concat(rowVariables(s.Command), s.Key, placeholder().FindAllString(strings.Join(s.EachInput, " "), -1))
	for _, partner := range s.Partners {
		for _, column := range partner.Match {
			names = append(names, column)
		}
	}
	for i, name := range names {
		names[i] = client.ValueName(name)
	}
	return slices.DeleteFunc(names, func(name string) bool {
		position, err := strconv.Atoi(name) // HOLDFAST_ROW_1 may be meant as the first value of a list without a header
		return name == "" || err == nil && position <= maxColumns
	})
}

// rowVariables returns what follows each RowPrefix in a command.
func rowVariables(command []string) (names []string) {
	for _, variable := range rowVariable().FindAllString(strings.Join(command, " "), -1) {
		names = append(names, strings.TrimPrefix(variable, RowPrefix))
	}
	return names
}
