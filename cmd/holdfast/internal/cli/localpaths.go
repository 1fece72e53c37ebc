package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/client"
)

var (
	// pathFlags take a path, as do all whose names end in -file or -out.
	pathFlags = strings.Fields("ca-cert config data each-line each-row file identity inventory mount optional-output out output socket source ssh-config to witness work-dir")
	// pathArguments are the words for a path in a command's usage line.
	pathArguments = strings.Fields("DIR FILE [PATH]")
	// copyArguments may also be NAME:PATH, so only a well-known scheme makes them a URL.
	copyArguments = strings.Fields("SOURCE DESTINATION")
	knownSchemes  = strings.Fields("s3 gs az http https ftp file")
)

// NoURLsAsPaths refuses a URL where a command takes a path. It would name a directory such as "s3:".
func NoURLsAsPaths(c *cobra.Command, args []string) (err error) {
	c.Flags().Visit(func(f *pflag.Flag) {
		if !slices.Contains(pathFlags, f.Name) && !strings.HasSuffix(f.Name, "-file") && !strings.HasSuffix(f.Name, "-out") {
			return
		}
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		if i := slices.IndexFunc(values, client.IsURL); i >= 0 {
			err = notAPath(c, "--"+f.Name, values[i])
		}
	})
	for i, word := range strings.Fields(c.Use)[1:] {
		if err != nil || i >= len(args) || strings.HasPrefix(word, "-") {
			break
		}
		scheme, _, _ := strings.Cut(args[i], ":")
		isPath := slices.Contains(pathArguments, word) || slices.Contains(copyArguments, word) && slices.Contains(knownSchemes, scheme)
		if isPath && client.IsURL(args[i]) {
			err = notAPath(c, strings.Trim(word, "[]"), args[i])
		}
	}
	return err
}

func notAPath(c *cobra.Command, what, url string) error {
	advice := ""
	if strings.HasSuffix(what, "output") || c.Name() == "files" {
		advice = "\nTo write a task's outputs to a bucket, submit it with: --output PATH --output-to s3://BUCKET/PREFIX/"
	}
	return Usagef("%s takes a path, not a URL such as %.200q%s", what, url, advice)
}
