package clispec

import (
	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func imageGrants(t *client.TaskSpec) []string {
	if t.Image == "" {
		return nil
	}
	if t.Writable {
		return []string{"writable image " + t.Image}
	}
	return []string{"image " + t.Image}
}

func imageFlags(f *pflag.FlagSet) func(*client.TaskSpec) error {
	image := f.String("image", "", "container image to run on, as in python:3.13 (default the node's programs)")
	secret := f.String("image-secret", "", "stored secret with the registry's USER:PASSWORD or a Docker config.json")
	noEntrypoint := f.Bool("no-entrypoint", false, "run the command itself, not the image's entrypoint")
	writable := f.Bool("writable", false, "give the task a private writable root and, with --image, its user, as Docker does")
	user := f.String("user", "", "USER[:GROUP] to run as with --writable, by name or number (default the image's, or root)")
	runtime := f.String("runtime", "", "native, or gvisor for a kernel of its own with real root; needs --image (default native)")
	docker := f.Bool("docker", false, "have the image's Docker daemon ready for each command; needs --runtime gvisor")
	return func(t *client.TaskSpec) error {
		if *runtime == client.RuntimeGVisor && f.Changed("writable") && !*writable {
			return cli.Usagef("--runtime gvisor always has a writable root: leave out --writable=false, or use the native runtime")
		}
		t.Runtime = *runtime
		t.Docker = *docker
		t.Writable, t.User = *writable, *user
		t.Image, t.ImageSecret, t.NoEntrypoint = *image, *secret, *noEntrypoint
		return nil
	}
}
