package dockerfile

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/internal/imagebuild"
)

func TestCopyTakesCredentialsOnlyByName(t *testing.T) {
	suite.NeedPrograms(t, "git")
	for _, c := range []struct{ script, step, refused string }{
		{step: "COPY . /app", refused: ".env"},
		{step: "ADD . /app", refused: ".env"},
		{step: "COPY * /app/", refused: ".env"},
		{step: "COPY --parents **/* /app/", refused: ".env"},
		{script: "mv .env src/.npmrc", step: "COPY src /app", refused: "src/.npmrc"},
		{script: "printf '*\\n!src' >.dockerignore; mv .env src", step: "COPY . /app", refused: "src/.env"},
		{script: "rm .env; git init -q; git remote add origin https://ann:secret@example.test/a", step: "COPY . /app", refused: ".git/config"},
		{script: "git init -q; git add -f .; echo B=2 >>.env", step: "COPY . /app", refused: ".env"},
		{script: "git init -q; git add -f .; echo .git >.dockerignore", step: "COPY . /app"},
		{script: "echo .env >.dockerignore", step: "COPY . /app"},
		{script: "echo '!.env' >.dockerignore", step: "COPY . /app"},
		{step: "COPY --exclude=.env . /app"},
		{step: "COPY .env /app/"},
		{step: "COPY --parents .env /app/"},
		{step: "COPY .env* /app/"},
		{step: "COPY src /app"},
		{step: "RUN --mount=type=bind,target=/src true"},
	} {
		dir := t.TempDir()
		prepare := exec.CommandContext(t.Context(), "sh", "-ec", "mkdir src; echo 1 >src/main; echo A=1 >.env; "+c.script)
		prepare.Dir = dir
		if out, err := prepare.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		_, err := plannedIn(t, dir, "FROM base\n"+c.step, imagebuild.Builder{})
		if (err == nil) != (c.refused == "") || err != nil && !strings.Contains(err.Error(), fmt.Sprintf("%q to .dockerignore", c.refused)) {
			t.Errorf("%s after %q: %v", c.step, c.script, err)
		}
	}
}
