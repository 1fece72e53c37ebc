package sandbox

import (
	"errors"
	"os"
	"os/exec"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/sandbox/internal/linux"
)

func TestImageLinksToTheCAsAndKeepsItsOwn(t *testing.T) {
	const temurin, old, own = "opt/java/openjdk/lib/security", "usr/lib/jvm/java-8/jre/lib/security", "opt/own/lib/security"
	err := linux.WithRoot(t.TempDir(), func(root *os.Root) error {
		err := errors.Join(root.MkdirAll(temurin, 0o755), root.MkdirAll(old, 0o755), root.MkdirAll(own, 0o755), root.Symlink("mine", own+"/jssecacerts"))
		if err := errors.Join(err, PrepareGuest(root)); err != nil {
			return err
		}
		for link, want := range map[string]string{
			temurin + "/jssecacerts":                         "/run/secrets/.egress-ca.p12",
			old + "/jssecacerts":                             "/run/secrets/.egress-ca.p12",
			own + "/jssecacerts":                             "mine",
			"etc/chromium/policies/managed/00-holdfast.json": "/run/secrets/.egress-chromium.json",
		} {
			if got, err := root.Readlink(link); got != want {
				t.Errorf("%s leads to %q (%v), want %q", link, got, err, want)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestLinksToAbsentCAsCanBeCopied(t *testing.T) {
	suite.NeedPrograms(t, "/bin/busybox")
	const security = "/opt/java/openjdk/lib/security"
	image := t.TempDir()
	err := linux.WithRoot(image, func(root *os.Root) error {
		err := errors.Join(root.Chmod(".", 0o755), root.MkdirAll(security[1:], 0o755), root.Mkdir("etc", 0o755))
		return errors.Join(err, exec.Command("cp", "/bin/busybox", image).Run(), PrepareRootFS(root))
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, secrets := range [][]Secret{nil, {{Name: "other"}}} {
		spec := Spec{Command: []string{"/busybox", "cp", "-RL", security, "/etc/chromium", "/tmp"}, RootFS: image, Secrets: secrets}
		wantExit(t, runSpec(t, testRuntime(t, 0), spec), 0)
	}
}
