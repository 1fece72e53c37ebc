package dockerfile

import (
	"fmt"
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/internal/imagebuild"
)

// planned plans a file whose images all have one configuration, without a cluster.
func planned(t *testing.T, text string, base imagebuild.Builder) (*File, error) {
	return plannedIn(t, t.TempDir(), text, base)
}

func plannedIn(t *testing.T, dir, text string, base imagebuild.Builder) (*File, error) {
	f, err := Parse("Dockerfile", []byte(text), map[string]string{"GIVEN": "flag"})
	if err != nil {
		return nil, err
	}
	files, err := OpenContext(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer files.Close()
	for _, s := range f.needed {
		s.builder = base.Fork()
	}
	return f, f.plan(&base, files)
}

func TestRefusedBeforeTheFirstStep(t *testing.T) {
	for text, want := range map[string]string{
		"COPY absent /": "absent is not in",
		"RUN --mount=source=absent,target=/a true":        "absent is not in",
		"COPY --chmod=8 . /":                              "--chmod=8 is not a mode",
		"COPY --chmod=17777 . /":                          "--chmod=17777 is not a mode",
		"COPY --exclude=[ . /":                            "--exclude",
		"ADD https://a.invalid/b c":                       "a.invalid is not an allowed host",
		"ADD --checksum=sha256:0 . /":                     "needs a single URL",
		"RUN --mount=type=ssh true":                       "type=ssh is not supported",
		"RUN --mount=type=cache,target=/ true":            "nothing can be mounted at /",
		"RUN --mount=type=secret,id=a,required true":      "pass --use-secret a",
		"ARG A=git@a:b\nADD $A c":                         "Git repository",
		"COPY absent /\nRUN --mount=type=ssh,id=key true": "excludes it\nDockerfile:4: RUN --mount",
	} {
		if _, err := planned(t, "FROM a\nRUN true\n"+text, imagebuild.Builder{}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
	triggers := imagebuild.Builder{Config: client.ImageConfig{OnBuild: []string{"RUN a"}}}
	if _, err := planned(t, "FROM a", triggers); !strings.Contains(fmt.Sprint(err), "has ONBUILD") {
		t.Errorf("a base with triggers: %v", err)
	}
}

func TestLaterOfArgumentAndVariableWins(t *testing.T) {
	base := imagebuild.Builder{Config: client.ImageConfig{Env: []string{"PATH=/bin", "BASE=image"}, Shell: []string{"bash", "-c"}}}
	f, err := planned(t, `ARG GLOBAL=before
FROM a AS first
ARG GIVEN=default BASE=argument UNSET
ENV GIVEN=env COPY=$GIVEN PATH=/opt:$PATH
FROM first
ARG GLOBAL ONE=1 TWO=$ONE$ONE
CMD $BASE`, base)
	if err != nil {
		t.Fatal(err)
	}
	const forSteps = "[BASE=argument COPY=flag GIVEN=env GLOBAL=before ONE=1 PATH=/opt:/bin TWO=11]"
	const forImage = "[PATH=/opt:/bin BASE=image GIVEN=env COPY=flag] [bash -c $BASE]"
	if got := fmt.Sprint(f.stage.steps[1].config.Env); got != forSteps {
		t.Errorf("steps have %s", got)
	}
	if got := fmt.Sprint(f.stage.config.Env, f.stage.config.Cmd); got != forImage {
		t.Errorf("the image has %s", got)
	}
}

func TestOnlyNeededStagesAreBuilt(t *testing.T) {
	const text = `FROM a AS Base
FROM --platform=linux/s390x b AS unused
ONBUILD RUN c
FROM --platform=aarch64 d AS only-arm64
FROM --platform=Linux/x86_64 e AS only-amd64
FROM base AS tool
FROM only-$TARGETARCH AS last
COPY --from=TOOL x y
RUN --mount=from=f,target=/f true`
	for want, o := range map[string]Options{
		"e amd64 true [e a base f only-amd64]":  {},
		"d arm64 false [d a base f only-arm64]": {Architecture: "arm64"},
		"a  false [a base]":                     {Target: "tool"},
	} {
		f, err := ParseWith("Dockerfile", []byte(text), o)
		if err != nil {
			t.Fatal(err)
		}
		var needed []string
		for _, s := range f.needed {
			needed = append(needed, s.image)
		}
		if got := fmt.Sprintf("%s %s %v %v", f.Base, f.Platform, f.AssumesArchitecture, needed); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	if _, err := ParseWith("Dockerfile", []byte(text), Options{Target: "absent"}); !strings.Contains(fmt.Sprint(err), `"tool" "last"`) {
		t.Errorf("an unknown target: %v", err)
	}
}
