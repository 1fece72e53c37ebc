package main

import (
	"go/scanner"
	"go/token"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/cmd/holdfast/internal/cli"
)

// eachMessage visits the string literals of the code that ships.
func eachMessage(t *testing.T, visit func(file, text string)) {
	scan := func(file string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(file) != ".go" || strings.HasSuffix(file, "_test.go") {
			return err
		}
		source, err := os.ReadFile(file)
		var s scanner.Scanner
		s.Init(token.NewFileSet().AddFile(file, -1, len(source)), source, nil, 0)
		for _, kind, literal := s.Scan(); kind != token.EOF; _, kind, literal = s.Scan() {
			if kind == token.STRING {
				text, _ := strconv.Unquote(literal)
				visit(file, text)
			}
		}
		return err
	}
	for _, dir := range []string{"client", "cmd", "consensus", "fsm", "node", "sandbox", "transport"} {
		if err := filepath.WalkDir("../../"+dir, scan); err != nil {
			t.Fatal(err)
		}
	}
}

func addFlagNames(names map[string]bool, cmd *cobra.Command) {
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) { names[f.Name] = true })
	for _, name := range slurmOptions(cmd) {
		names[name] = true
	}
	for _, child := range cmd.Commands() {
		addFlagNames(names, child)
	}
}

func TestRecommendedCommandsAndFlagsExist(t *testing.T) {
	root := commands.Root(&cli.App{In: strings.NewReader(""), Out: io.Discard, Err: io.Discard, Env: func(string) (string, bool) { return "", false }})
	root.InitDefaultHelpCmd()
	flags := map[string]bool{"help": true, "chown": true, "privileged": true} // the last two are those of COPY and docker run
	addFlagNames(flags, root)
	command := regexp.MustCompile("(?:['`]|\\b(?:run|see|use|with|try):? )holdfast ([a-z][^'`\"\n,;:.()|]*)")
	flag := regexp.MustCompile(`\b(?:add|pass|use|with|without|give|raise|needs|set|out|or|and) --([a-z][a-z0-9-]*[a-z0-9])(?:[^-\w]|$)`)
	checked := 0
	eachMessage(t, func(file, text string) {
		for _, match := range command.FindAllStringSubmatch(text, -1) {
			checked++
			line, _, _ := strings.Cut(match[1], " -- ")
			cmd, rest, err := root.Find(strings.Fields(line))
			noSubcommand := err == nil && cmd.HasSubCommands() && len(rest) > 0 && rest[0][0] >= 'a'
			if err != nil || noSubcommand {
				t.Errorf("%s recommends holdfast %s, which is no command", file, line)
			} else if err := flagsOf(cmd, rest); err != nil {
				t.Errorf("%s recommends holdfast %s: %v", file, line, err)
			}
		}
		for _, match := range flag.FindAllStringSubmatch(text, -1) {
			checked++
			if !flags[match[1]] {
				t.Errorf("%s recommends --%s, which no command has", file, match[1])
			}
		}
	})
	if checked < 300 {
		t.Errorf("only %d recommendations were found", checked)
	}
}
