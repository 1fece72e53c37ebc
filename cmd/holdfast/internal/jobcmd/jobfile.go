package jobcmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
	"holdfast/internal/jobfile"
	"holdfast/internal/textfile"
)

// maxJobFileBytes is the API's default limit for a job.
const maxJobFileBytes = 8 << 20

// jobFile is a job read from a file.
type jobFile struct {
	spec client.JobSpec
	path string
	text []byte
}

// readList reads a file, or standard input for "-".
func readList(a *cli.App, path string, read func(name string, r io.Reader) ([]byte, error)) ([]byte, error) {
	name, in := "standard input", a.In
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, cli.Usagef("%w", err)
		}
		defer f.Close()
		name, in = path, f
	}
	text, err := read(name, in)
	if err != nil {
		return nil, cli.Usagef("%w", err)
	}
	return text, nil
}

// readArrayLines returns the lines of a file that are not blank.
func readArrayLines(a *cli.App, path string) (lines []string, err error) {
	clispec.WatchSheet(a, path)
	text, err := readList(a, path, jobfile.Limits.ReadLines)
	if errors.Is(err, textfile.ErrNUL) {
		return nil, cli.Usagef("%w\nIf NUL separates the items, as from find -print0, give the list to --each-line with --null", err)
	}
	for line := range strings.SplitSeq(string(text), "\n") {
		if strings.TrimSpace(line) != "" {
			lines = append(lines, line)
		}
	}
	if err == nil && len(lines) == 0 {
		err = cli.Usagef("%s has no lines, so there is nothing to run", path)
	}
	return lines, err
}

// readNullSeparated returns the items of a list in which each ends in NUL.
func readNullSeparated(a *cli.App, path string) ([]string, error) {
	text, err := readList(a, path, jobfile.Limits.ReadNullSeparated)
	items := strings.FieldsFunc(string(text), func(r rune) bool { return r == 0 })
	switch bad := slices.IndexFunc(items, func(item string) bool { return !utf8.ValidString(item) }); {
	case err != nil:
		return nil, err
	case bad >= 0:
		return nil, cli.Usagef("%s: item %d, %.200q, is not UTF-8", path, bad+1, items[bad])
	case !slices.Contains(text, 0) && slices.Contains(text, '\n'):
		return nil, cli.Usagef("%s has lines but no NUL: omit --null, or end each item in NUL", path)
	case len(items) == 0:
		return nil, cli.Usagef("%s has no items, so there is nothing to run", path)
	}
	return items, nil
}

func readJobFile(a *cli.App, path string) (*jobFile, error) {
	text, err := readList(a, path, func(name string, r io.Reader) ([]byte, error) { return textfile.Read(name, r, maxJobFileBytes) })
	if err != nil {
		return nil, err
	}
	file, err := jobfile.Decode(path, text)
	if err != nil {
		return nil, cli.Usagef("%w", err)
	}
	out := &jobFile{spec: client.JobSpec{Name: file.Name, Env: file.Env}, path: path, text: text}
	for i, step := range file.Steps {
		if lines := step.EachLine; lines != "" {
			if !filepath.IsAbs(lines) {
				lines = filepath.Join(filepath.Dir(path), lines)
			}
			if step.Lines, err = readArrayLines(a, lines); err != nil {
				field := fmt.Sprintf("steps[%d].each_line", i)
				return nil, cli.Usagef("%s:%d: %s: %w", path, max(1, textfile.Line(text, field)), field, err)
			}
		}
		if field, err := addFileItems(a, &step, filepath.Dir(path)); err != nil {
			field = fmt.Sprintf("steps[%d].%s", i, field)
			return nil, cli.Usagef("%s:%d: %s: %w", path, max(1, textfile.Line(text, field)), field, err)
		}
		out.spec.Steps = append(out.spec.Steps, step.StepSpec)
	}
	return out, nil
}

// overrideEnv applies the values of --env to a job, and to the steps that have their own. Those for one step come last.
func overrideEnv(job *client.JobSpec, words []string) error {
	var forAll []string
	forStep := make([][]string, len(job.Steps))
	for _, word := range words {
		name, _, _ := strings.Cut(word, "=")
		step, _, named := strings.Cut(name, ":")
		at := slices.IndexFunc(job.Steps, func(s client.StepSpec) bool { return s.Name == step })
		switch {
		case !named:
			forAll = append(forAll, word)
		case at < 0:
			return cli.Usagef("--env: the job has no step %.70q: write STEP:KEY=value, or KEY=value for all steps", step)
		default:
			forStep[at] = append(forStep[at], word[len(step)+1:])
		}
	}
	common, err := clispec.ParseEnv(forAll)
	if err != nil {
		return cli.Usagef("--env: %w", err)
	}
	job.Env = withVariables(job.Env, common)
	for i := range job.Steps {
		step := &job.Steps[i]
		own, err := clispec.ParseEnv(forStep[i])
		if err != nil {
			return cli.Usagef("--env: %w", err)
		}
		maps.DeleteFunc(step.Env, func(name, _ string) bool { _, overridden := common[name]; return overridden })
		step.Env = withVariables(step.Env, own)
	}
	return nil
}

func withVariables(env, more map[string]string) map[string]string {
	if env == nil {
		return more
	}
	maps.Copy(env, more)
	return env
}

// relocate rewrites the locations in a problem about a job or schedule. to gets
// them relative to the job.
func relocate(err error, to func(field string) string) error {
	if p, ok := errors.AsType[*client.Problem](err); ok {
		for i, e := range p.Errors {
			field := strings.TrimPrefix(strings.TrimPrefix(e.Location, "body."), "job.")
			p.Errors[i].Location = cmp.Or(map[string]string{"overlap": "--overlap", "catch_up": "--catch-up", "reuse": "--reuse"}[field], to(field))
		}
	}
	return err
}

// locate makes the server's errors name lines of the file.
func (f *jobFile) locate(err error) error {
	return relocate(err, func(field string) string {
		return fmt.Sprintf("%s:%d: %s", f.path, max(1, textfile.Line(f.text, field)), field)
	})
}

// locateInFlags makes the server's errors about a one-step job name flags.
func locateInFlags(err error) error {
	return clispec.ByFlags(relocate(err, func(field string) string {
		field = strings.TrimPrefix(field, "steps[0].")
		return cmp.Or(stepFieldFlags[field], field)
	}))
}
