package dockerfile

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"
)

func TestParseNamesWhatIsNotSupported(t *testing.T) {
	for text, want := range map[string]string{
		"":                                "Dockerfile: file with no instructions",
		"ARG A":                           "there is no FROM",
		"FROM a\nRUNN true":               "Dockerfile:2: dockerfile parse error on line 2: unknown instruction: RUNN",
		"ARG BASE\nFROM $BASE":            "pass --build-arg",
		"FROM --platform=linux/s390x a":   "linux/s390x is not supported",
		"FROM --platform=windows/amd64 a": "windows/amd64 is not supported",
		"FROM a\nCOPY --from=b x y\nFROM c AS b\nCOPY --from=0 x y": "Dockerfile:2: the stage b must come before",
		"FROM a\nCOPY --from=7 x y":                                 "Dockerfile:2: there is no stage 7",
		"FROM a\nCOPY --from=$B x y":                                "cannot have a variable",
		"FROM a\nADD https://a.invalid/b.git#c d":                   "ADD of a Git repository",
		"FROM a\nRUN --network=none true":                           "RUN --network",
		"FROM a\nRUN --security=insecure true":                      "RUN --security",
		"FROM a\nONBUILD RUN b\nADD git@a:b c":                      "Dockerfile:2: ONBUILD is not supported\nDockerfile:3: ADD",
	} {
		if _, err := Parse("Dockerfile", []byte(text), nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestArgumentsChooseTheBase(t *testing.T) {
	const text = "ARG NAME=debian\r\nARG TAG=11\r\nFROM --platform=linux/arm64/v8 ${NAME}:$TAG\r\nRUN --mount=type=cache,target=/a true\r\n"
	f, err := Parse("Dockerfile", []byte(text), map[string]string{"TAG": "12"})
	if err != nil || f.Base != "debian:12" || f.Platform != "arm64" {
		t.Fatalf("got %+v, %v", f, err)
	}
}

func TestCommandLines(t *testing.T) {
	for text, want := range map[string][]string{
		`RUN ["a", "b c"]`:              {"a", "b c"},
		"RUN a \\\n  && b":              {"sh", "a   && b"},
		"RUN <<END\r\na\r\nb\r\nEND":    {"sh", "a\nb\n"},
		"RUN <<-END\n\ta\n\tEND":        {"sh", "a\n"},
		"RUN cat >a <<'END'\n$b\nEND\n": {"sh", "cat >a <<'END'\n$b\nEND"},
	} {
		f, err := Parse("Dockerfile", []byte("FROM a\n"+text), nil)
		if err != nil {
			t.Fatal(err)
		}
		r := &run{shell: []string{"sh"}}
		if got := r.commandLine(f.stage.Commands[0].(*instructions.RunCommand).ShellDependantCmdLine); !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestSourcesStayInsideTheContext(t *testing.T) {
	outer := t.TempDir()
	dir := filepath.Join(outer, "context")
	for name, text := range map[string]string{"secret": "", "context/a.txt": "", "context/b.txt": "", "context/.dockerignore": "\ufeffb*\r\n"} {
		name = filepath.Join(outer, name)
		if os.MkdirAll(filepath.Dir(name), 0o755) != nil || os.WriteFile(name, []byte(text), 0o644) != nil {
			t.Fatal("write", name)
		}
	}
	if err := os.Symlink("../secret", filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	c, err := OpenContext(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for source, want := range map[string]string{"*.txt": "a.txt", "./": ".", "/a.txt": "a.txt", "*.md": "", "b.txt": "(error)", "../secret": "(error)", "link": "(error)"} {
		names, err := c.match(source)
		got := strings.Join(names, " ")
		if err != nil {
			got = "(error)"
		}
		if got != want {
			t.Errorf("%s: got %q, %v; want %q", source, names, err, want)
		}
	}
}

func TestDockerfilesOwnIgnoreFileComesFirst(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{".env": "", "notes": "", ".dockerignore": "notes", "prod.Dockerfile.dockerignore": ".env"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for dockerfile, ignored := range map[string]string{"prod.Dockerfile": ".env", "Dockerfile": "notes"} {
		c, err := OpenContextFor(dir, filepath.Join(dir, dockerfile))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		for _, source := range []string{".env", "notes"} {
			if _, err := c.match(source); (err != nil) != (source == ignored) {
				t.Errorf("with %s, COPY %s: %v", dockerfile, source, err)
			}
		}
	}
}
