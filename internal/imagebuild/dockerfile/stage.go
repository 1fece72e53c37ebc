package dockerfile

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/platforms"
	"github.com/moby/buildkit/frontend/dockerfile/instructions"

	"holdfast/client"
	"holdfast/internal/imagebuild"
)

// stage is a FROM with its instructions, or an image that --from names.
type stage struct {
	instructions.Stage
	index int

	// These are set by Parse, if the stage is needed. It has a base or an image.
	required     bool
	base         *stage
	image        string
	architecture string

	// These are set by Build.
	config    client.ImageConfig // at its end
	variables variables          // likewise, with the arguments
	steps     []step
	builder   *imagebuild.Builder
}

func (s *stage) root() *stage {
	if s.base == nil {
		return s
	}
	return s.base.root()
}

func lastNamed(stages []*stage, name string) *stage {
	for _, s := range slices.Backward(stages) {
		if s.Name != "" && s.Name == strings.ToLower(name) {
			return s
		}
	}
	return nil
}

func (f *File) findTarget() (*stage, error) {
	if f.options.Target == "" {
		return f.stages[len(f.stages)-1], nil
	}
	if s := lastNamed(f.stages, f.options.Target); s != nil {
		return s, nil
	}
	var names []string
	for _, s := range f.stages {
		if s.Name != "" {
			names = append(names, s.Name)
		}
	}
	return nil, fmt.Errorf("%s has no stage %q; its named stages are %q", f.name, f.options.Target, names)
}

// require checks a stage and those that it needs, and adds them to f.needed. A stage can
// need only earlier ones, so there is no cycle.
func (f *File) require(s *stage) error {
	if s.required {
		return nil
	}
	s.required = true
	problems := []error{f.at(s.Location, f.readFrom(s))}
	if s.base != nil {
		problems = append(problems, f.require(s.base))
	}
	for _, c := range s.Commands {
		problems = append(problems, f.at(c.Location(), check(c)))
		for _, name := range sourcesOf(c) {
			source, err := f.findSource(s, name)
			if err != nil {
				problems = append(problems, f.at(c.Location(), err))
				continue
			}
			if source.Location == nil {
				source.Location = c.Location()
			}
			problems = append(problems, f.require(source))
		}
	}
	f.needed = append(f.needed, s)
	return errors.Join(problems...)
}

func (f *File) readFrom(s *stage) (err error) {
	if s.image, err = f.expandGlobal(s.BaseName); err != nil {
		return err
	}
	if s.image == "" {
		return fmt.Errorf("FROM %s names no image: pass --build-arg", s.BaseName)
	}
	s.base = lastNamed(f.stages[:s.index], s.image)
	if s.base != nil {
		return nil
	}
	platform, err := f.expandGlobal(s.Platform)
	if err != nil {
		return err
	}
	s.architecture, err = architectureOf(platform)
	return err
}

// architectureOf returns "" for a platform that leaves it open.
func architectureOf(platform string) (string, error) {
	if platform == "" || platform == "linux" {
		return "", nil
	}
	full := platform
	if !strings.Contains(platform, "/") { // the library would take this machine's system
		full = "linux/" + platform
	}
	p, err := platforms.Parse(full)
	if p = platforms.Normalize(p); err != nil || p.OS != "linux" || p.Architecture != "amd64" && p.Architecture != "arm64" {
		return "", fmt.Errorf("the platform %s is not supported: use linux/amd64 or linux/arm64", platform)
	}
	return p.Architecture, nil
}

// sourcesOf returns what an instruction names with from.
func sourcesOf(command instructions.Command) (names []string) {
	switch c := command.(type) {
	case *instructions.CopyCommand:
		names = append(names, c.From)
	case *instructions.RunCommand:
		for _, m := range instructions.GetMounts(c) {
			names = append(names, m.From)
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" })
}

// findSource returns the stage or image that an instruction of s names.
func (f *File) findSource(s *stage, name string) (*stage, error) {
	if strings.Contains(name, "$") {
		return nil, fmt.Errorf("--from=%s cannot have a variable: add a stage, as in FROM %[1]s AS source", name)
	}
	source := lastNamed(f.stages, name)
	if index, err := strconv.Atoi(name); err == nil {
		if index < 0 || index >= len(f.stages) {
			return nil, fmt.Errorf("there is no stage %d", index)
		}
		source = f.stages[index]
	}
	if source != nil && source.index >= s.index {
		return nil, fmt.Errorf("the stage %s must come before the one that uses it", name)
	} else if source != nil {
		return source, nil
	}
	if f.images[name] == nil {
		f.images[name] = &stage{Stage: instructions.Stage{BaseName: name}}
	}
	return f.images[name], nil
}

// check refuses what it can without the values of variables.
func check(command instructions.Command) error {
	switch c := command.(type) {
	case *instructions.OnbuildCommand:
		return errors.New("ONBUILD is not supported")
	case *instructions.AddCommand:
		return checkAdd(c)
	case *instructions.RunCommand:
		return checkRun(c)
	}
	return nil
}

func isURL(source string) bool {
	return strings.HasPrefix(source, "http://") || strings.HasPrefix(source, "https://")
}

func isRepository(source string) bool {
	if u, err := url.Parse(source); err == nil && isURL(source) {
		return strings.HasSuffix(u.Path, ".git")
	}
	return strings.HasPrefix(source, "git@") || strings.HasPrefix(source, "git://") || strings.HasPrefix(source, "ssh://")
}

func checkAdd(c *instructions.AddCommand) error {
	if slices.ContainsFunc(c.SourcePaths, isRepository) {
		return errors.New("ADD of a Git repository is not supported: use RUN git clone")
	}
	return nil
}

func checkRun(c *instructions.RunCommand) error {
	switch {
	case len(c.CmdLine) == 0:
		return errors.New("RUN has no command")
	case instructions.GetNetwork(c) == instructions.NetworkNone:
		return errors.New("RUN --network=none is not supported: all steps have the build's hosts")
	case instructions.GetSecurity(c) == instructions.SecurityInsecure:
		return errors.New("RUN --security=insecure is not supported: for real root, pass --runtime gvisor")
	case slices.Contains(c.FlagsUsed, "device"):
		return errors.New("RUN --device is not supported")
	}
	return nil
}
