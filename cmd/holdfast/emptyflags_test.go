package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/cmd/holdfast/internal/cli"
)

func fill(t *testing.T, f *pflag.Flag) {
	var err error
	if list, ok := f.Value.(pflag.SliceValue); ok {
		err = list.Replace([]string{"x"})
	} else {
		err = f.Value.Set("x")
	}
	if err != nil {
		t.Fatalf("--%s: %v", f.Name, err)
	}
}

// No flag of any command takes nothing for something.
func TestEmptyFlagsAreRefused(t *testing.T) {
	var text bytes.Buffer
	a := &cli.App{In: strings.NewReader(""), Out: &text, Err: &text, Env: func(string) (string, bool) { return "", false }}
	seen := 0
	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		for _, sub := range c.Commands() {
			visit(sub)
		}
		if c.HasSubCommands() {
			return
		}
		try := func(f *pflag.Flag) {
			if kind := f.Value.Type(); kind != "string" && kind != "stringSlice" && kind != "stringArray" {
				return
			}
			seen++
			defer fill(t, f) // flags remember that they were given
			if err := c.ParseFlags([]string{"--" + f.Name + "="}); err != nil {
				t.Fatalf("%s --%s: %v", c.CommandPath(), f.Name, err)
			}
			if err := cli.NoEmptyFlags(c, nil); err == nil || !strings.Contains(err.Error(), "--"+f.Name+" is empty") {
				t.Errorf("%s --%s '': %v", c.CommandPath(), f.Name, err)
			}
		}
		c.LocalFlags().VisitAll(try)
	}
	root := commands.Root(a)
	visit(root)
	root.PersistentFlags().VisitAll(func(f *pflag.Flag) {
		text.Reset()
		if f.Value.Type() == "bool" {
			return
		}
		if code := commands.Run(t.Context(), a, []string{"list", "--" + f.Name, ""}); code != cli.ExitUsage || !strings.Contains(text.String(), "--"+f.Name+" is empty") {
			t.Errorf("list --%s '' ended with %d: %s", f.Name, code, text.String())
		}
	})
	if seen < 50 {
		t.Errorf("only %d flags were found", seen)
	}
}
