package clispec

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/internal/units"
)

func fileGrants(t *client.TaskSpec) (words []string) {
	for _, in := range t.Inputs {
		words = append(words, "input "+in.Name)
	}
	for _, output := range t.Outputs {
		words = append(words, "output "+output)
	}
	if t.DiskBytes > 0 {
		words = append(words, "disk "+units.FormatSize(t.DiskBytes))
	}
	return words
}

func fileFlags(f *pflag.FlagSet) func(*client.TaskSpec) error {
	inputs := f.StringArray("input", nil, "put a file or directory into /work, as PATH[:NAME]; PATH may be an s3:// or https:// URL (repeatable)")
	outputs := f.StringArray("output", nil, "path in /work to store and copy back, or a pattern such as '*.csv'; DIR/ is created first (repeatable)")
	optional := f.StringArray("optional-output", nil, "like --output, but the task succeeds without it (repeatable)")
	follow := f.Bool("follow-links", false, "upload the targets of links that lead out of an --input directory")
	disk := f.String("disk", "", "put /work on disk with this size, such as 20GiB (default half of --memory, in memory)")
	return func(t *client.TaskSpec) (err error) {
		for _, word := range *inputs {
			in, err := ParseInput(word)
			if err != nil {
				return err
			}
			if in.URL != "" {
				t.Inputs = append(t.Inputs, in)
				continue
			}
			if _, err := os.Stat(in.Path); err != nil && strings.Contains(word, "{") && (f.Changed("each-line") || f.Changed("each-row")) {
				return fmt.Errorf("--input %q is the same for all tasks: for a file of each item, use --each-input", word)
			} else if err != nil {
				return fmt.Errorf("--input %q: %w", in.Path, errors.Unwrap(err))
			}
			in.FollowLinks = *follow
			t.Inputs = append(t.Inputs, in)
		}
		for _, output := range slices.Concat(*outputs, *optional) {
			t.Outputs = append(t.Outputs, filepath.ToSlash(output))
		}
		t.OptionalOutputs = slices.Clone(t.Outputs[len(t.Outputs)-len(*optional):])
		if t.DiskBytes, err = ParseSize(*disk); err != nil {
			return fmt.Errorf("--disk: %w", err)
		}
		return nil
	}
}

// ParseInput splits PATH[:NAME], unless the colon belongs to a drive or an existing file.
func ParseInput(word string) (client.Input, error) {
	if _, err := os.Lstat(word); err == nil && !client.IsURL(word) {
		return client.Input{Path: word}, nil
	}
	var in client.Input
	if err := in.SetShorthand(word); err != nil {
		return in, fmt.Errorf("--input %w", err)
	}
	return in, nil
}
