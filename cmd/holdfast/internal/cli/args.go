package cli

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/client"
)

// PlainFlag says what a flag wants where the parser speaks Go.
func PlainFlag(err error) error {
	var bad *pflag.InvalidValueError
	if !errors.As(err, &bad) {
		return err
	}
	want, ok := map[string]string{
		"duration": "a duration such as 90s or 1h30m", "bool": "true or false", "float64": "a number",
		"int": "a whole number", "int64": "a whole number", "uint64": "a whole number, not negative",
	}[bad.GetFlag().Value.Type()]
	if !ok {
		return err
	}
	return fmt.Errorf("--%s: %q: want %s", bad.GetFlag().Name, bad.GetValue(), want)
}

// Group is the RunE of a command that only has subcommands.
func Group(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return c.Help()
	}
	msg := fmt.Sprintf("unknown command %q for %q", args[0], c.CommandPath())
	if near := suggestions(c, args[0]); len(near) > 0 {
		msg += "; did you mean " + strings.Join(near, " or ") + "?"
	}
	return Usagef("%s\nSee: %s --help", msg, c.CommandPath())
}

// CommonGroup is the group of the commands that help lists first.
const CommonGroup = "common"

// suggestions returns what an unknown command may mean: subcommands of that name one level
// down, and commands with a similar name. Those of common commands hide the other subcommands.
func suggestions(c *cobra.Command, given string) []string {
	var common, others []string
	for _, parent := range c.Commands() {
		hasIt := slices.ContainsFunc(parent.Commands(), func(sub *cobra.Command) bool { return sub.Name() == given && !sub.Hidden })
		switch {
		case !hasIt || parent.Hidden:
		case parent.GroupID == CommonGroup:
			common = append(common, "'"+parent.Name()+" "+given+"'")
		default:
			others = append(others, "'"+parent.Name()+" "+given+"'")
		}
	}
	if len(common) > 0 {
		others = nil
	}
	c.SuggestionsMinimumDistance = min(2, len(given)-1) // two edits turn two letters into any others
	return slices.Concat(common, others, slices.Compact(c.SuggestionsFor(given)))
}

// ExactArgs is cobra.ExactArgs with the words of the command's usage line.
func ExactArgs(n int) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) != n {
			return Usagef("want %d argument(s), got %d\nUsage: %s", n, len(args), c.UseLine())
		}
		return noneEmpty(args)
	}
}

// SomeIDs is SomeArgs for names of things.
func SomeIDs(c *cobra.Command, args []string) error {
	if err := SomeArgs(c, args); err != nil {
		return err
	}
	return noneEmpty(args)
}

func noneEmpty(args []string) error {
	if slices.Contains(args, "") {
		return Usagef("an argument is empty: is a variable not set?")
	}
	return nil
}

func SomeArgs(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return Usagef("want at least one argument\nUsage: %s", c.UseLine())
	}
	return nil
}

// LinuxOnly takes the place of a command that runs a node or reads its files, so
// that users get an explanation instead of "unknown command".
func LinuxOnly(name string) *cobra.Command {
	if IsClientProgram {
		return wholeProgramOnly(name)
	}
	return &cobra.Command{
		Use: name, Short: "(Linux only)", DisableFlagParsing: true,
		RunE: func(c *cobra.Command, _ []string) error {
			return Usagef("'%s' needs Linux; the %s build has only the client commands\n"+
				"Run it on a Linux host, or in Docker (start/container.md in the manual).\nTo use a cluster from here, see: holdfast config set --help", c.CommandPath(), runtime.GOOS)
		},
	}
}

// AtFlag names a flag in place of a location in a refused request.
func AtFlag(err error, location, flag string) error {
	if p, ok := errors.AsType[*client.Problem](err); ok {
		for i := range p.Errors {
			if p.Errors[i].Location == location {
				p.Errors[i].Location = flag
			}
		}
	}
	return err
}
