package jobfile

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"strings"

	"holdfast/client"
	"holdfast/client/blob"
)

// UseFound replaces each_from, and the fields that it applies to, with Found. It names the field at fault.
func (s *FileStep) UseFound() (field string, _ error) {
	switch {
	case s.EachFrom == "" && s.EachFile != "":
		return "each_file", errors.New("it matches the outputs of an earlier step: name that in each_from (--each-from)")
	case s.EachFrom == "":
		return "", nil
	case s.Found != nil:
		return "each_from", errors.New("it cannot be combined with found")
	}
	found := &client.FoundItems{
		From: s.EachFrom, Lines: s.EachLine, Rows: s.EachRow, Files: s.EachFile,
		Separator: s.Separator, HeaderLine: s.HeaderLine, Columns: s.Columns, OddRows: s.OddRows, Inputs: s.EachInput,
	}
	if err := CheckFound(found); err != nil {
		return "each_from", err
	}
	for _, template := range found.Inputs {
		in, err := ParseFoundInput(template)
		if err != nil {
			return "each_input", err
		}
		if in.IsLocal() {
			found.Directories = append(found.Directories, client.Input{Path: in.Dir, Name: "directory"})
		}
	}
	*s = FileStep{StepSpec: s.StepSpec}
	s.Found = found
	return "", nil
}

// CheckFound refuses items that have no source, or several.
func CheckFound(found *client.FoundItems) error {
	given := 0
	for _, source := range []string{found.Lines, found.Rows, found.Files} {
		if source != "" {
			given++
		}
	}
	if given != 1 {
		return errors.New("it needs exactly one of each_line, each_row and each_file (--each-line, --each-row, --each-file)")
	}
	return nil
}

// FoundInput is an each_input of a step whose items are found. The items' values come from
// untrusted code, so they select only below a place that the template itself names.
type FoundInput struct {
	From string // the step, task or job whose outputs have the file, or ""
	Dir  string // otherwise a local directory or an s3:// prefix, which ends with a slash
	path string // below either, with placeholders
	name string
}

// ParseFoundInput reads STEP:PATH[:NAME] or DIR/PATH[:NAME].
func ParseFoundInput(template string) (in FoundInput, err error) {
	rest := template
	if from, after, named := strings.Cut(template, ":"); named && !client.IsURL(template) && !strings.ContainsAny(from, `{/\`) {
		in.From, rest = from, after
	}
	in.path, in.name, err = splitTemplate(rest)
	if err != nil {
		return in, fmt.Errorf("%q: %w", template, err)
	}
	first := placeholder().FindStringIndex(in.path)
	switch {
	case first == nil:
		return in, fmt.Errorf("%q has no {} or {COLUMN}: give an input that all tasks share to inputs or inputs_from (--input, --input-from)", template)
	case in.From != "":
		return in, nil
	}
	end := strings.LastIndexByte(in.path[:first[0]], '/') + 1
	in.Dir, in.path = in.path[:end], in.path[end:]
	isPrefix := strings.HasPrefix(in.Dir, "s3://") && strings.Count(in.Dir, "/") > 2
	if in.Dir == "" || in.Dir == "/" || client.IsURL(template) && !isPrefix {
		return in, fmt.Errorf("%q would let the list choose any file: start it with a step, a directory or a bucket, as in split:{}, reads/{} or s3://BUCKET/reads/{}", template)
	}
	return in, nil
}

// IsLocal reports whether Dir is a directory that the submitter uploads.
func (in FoundInput) IsLocal() bool { return in.Dir != "" && !client.IsURL(in.Dir) }

// Select returns the path that an item selects below From or Dir, and its name in the working
// directory. The path is "" if it is one empty value, as for an optional file.
func (in FoundInput) Select(item *client.Item) (file, name string, err error) {
	file, err = expand(in.path, item)
	if errors.Is(err, errEmptyValue) && placeholder().FindString(in.path) == in.path {
		return "", "", nil
	}
	if err != nil {
		return "", "", err
	}
	file = path.Clean(file)
	if file == "." || !blob.ValidName(file) {
		return "", "", fmt.Errorf("%.200q is not a path within %s", file, cmp.Or(in.Dir, "the outputs of "+in.From))
	}
	if name, err = expand(in.name, item); err != nil {
		return "", "", err
	}
	whole := path.Clean(in.Dir + file)
	switch {
	case strings.HasSuffix(name, "/"): // as in cp
		name += path.Base(file)
	case name != "":
	case blob.ValidName(whole) && !client.IsURL(in.Dir): // the task finds it where its line says
		name = whole
	default:
		name = path.Base(file)
	}
	return file, name, nil
}
