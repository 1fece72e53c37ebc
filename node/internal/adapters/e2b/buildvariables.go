package e2b

import (
	"context"
	"maps"
	"slices"
	"strings"

	"holdfast/internal/imagebuild/dockerfile"
	"holdfast/internal/lazyregexp"
)

var (
	homeUse = lazyregexp.New(`\$\{?HOME\b`)
	// plainBackslashes leaves a backslash its meaning only before a dollar sign. A value may
	// come from a program as well as from a Dockerfile, and E2B keeps its quotes and backslashes.
	plainBackslashes = strings.NewReplacer(`\$`, `\$`, `\`, `\\`)
)

// expand replaces the variables in a step. As on E2B, and unlike in Docker, HOME is always set.
func (b *templateBuild) expand(ctx context.Context, s step) (step, error) {
	env := map[string]string{}
	for _, entry := range b.builder.Config.Env {
		name, value, _ := strings.Cut(entry, "=")
		env[name] = value
	}
	maps.Copy(env, b.env)
	needsHome := s.Type != "RUN" && slices.ContainsFunc(s.Args, homeUse.MatchString)
	if needsHome && env["HOME"] == "" {
		dir, err := b.builder.Home(ctx)
		if err != nil {
			return s, err
		}
		env["HOME"] = dir
	}
	return s.expanded(env)
}

// expands reports whether an argument may have variables. The SDK has read the sources of a COPY,
// and a shell expands a RUN.
func (s step) expands(i int) bool {
	switch s.Type {
	case "ENV":
		return i%2 == 1
	case "COPY":
		return i == 1 || i == 2
	}
	return s.Type != "RUN"
}

func (s step) expanded(env map[string]string) (step, error) {
	s.Args = slices.Clone(s.Args)
	for i, text := range s.Args {
		if !s.expands(i) {
			continue
		}
		quoted := len(text) > 1 && text[0] == '"' && text[len(text)-1] == '"'
		if quoted && s.Type != "ENV" { // the SDKs remove only the quotes of a value
			text = text[1 : len(text)-1]
		}
		expanded, err := dockerfile.ExpandText(plainBackslashes.Replace(text), env)
		if err != nil {
			return s, err
		}
		s.Args[i] = expanded
	}
	return s, s.check()
}
