package nodecmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"slices"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

const devProfileCommand = "dev-profile"

// devProfileRequest is the standard input of DevProfileCmd.
type devProfileRequest struct {
	Addr, CAPin string
	User        string
	Password    string // empty if only the user knows it
	Remove      bool
}

// devProfile is its standard output.
type devProfile struct {
	Name    string
	Current bool
}

// DevProfileCmd is the part of dev --login that runs without root.
func DevProfileCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: devProfileCommand, Hidden: true, Args: cli.ExactArgs(0),
		RunE: func(c *cobra.Command, _ []string) error {
			var request devProfileRequest
			if err := json.NewDecoder(a.In).Decode(&request); err != nil {
				return err
			}
			profiles, err := a.LoadProfiles()
			if err != nil {
				return err
			}
			name := devProfileName(profiles, request.CAPin)
			if request.Remove {
				err = removeDevProfile(a, profiles, name, request.CAPin)
			} else {
				err = addDevProfile(c.Context(), a, profiles, name, request)
			}
			if err != nil {
				return err
			}
			return a.EmitLine(devProfile{Name: name, Current: profiles.Current == name})
		},
	}
}

// devProfileName returns the name of the cluster's profile from an earlier start, or else a free one.
func devProfileName(profiles *cli.Profiles, caPin string) string {
	generated := regexp.MustCompile(`^dev(-\d+)?$`)
	for _, name := range slices.Sorted(maps.Keys(profiles.Profiles)) {
		profile := profiles.Profiles[name]
		if generated.MatchString(name) && profile.CAPin == caPin && !profile.HasToken() {
			return name
		}
	}
	name := "dev"
	for n := 2; ; n++ {
		if _, taken := profiles.Profiles[name]; !taken {
			return name
		}
		name = fmt.Sprint("dev-", n)
	}
}

func addDevProfile(ctx context.Context, a *cli.App, profiles *cli.Profiles, name string, request devProfileRequest) error {
	if len(profiles.Profiles) == 0 {
		profiles.Current = name
	}
	profiles.Profiles[name] = cli.Connection{Addrs: []string{request.Addr}, CAPin: request.CAPin}.Over(profiles.Profiles[name])
	if err := a.SaveProfiles(profiles); err != nil {
		return err
	}
	principal, err := devSession(ctx, a, request)
	if err != nil {
		return err
	}
	if principal == "" {
		a.Warn("not signed in: the user %s has a password or second factor of their own, or is disabled. Run: holdfast login %[1]s --profile %s", request.User, name)
	} else {
		a.Note("signed in as %s, with the profile %s in %s", principal, name, a.ProfilesPath())
	}
	if profiles.Current != name {
		a.Note("the current profile is unchanged; to switch, run: holdfast config use %s", name)
	}
	return nil
}

// devSession starts or renews the user's session, unless another user is signed in to
// the cluster. It returns who is signed in afterwards, or "" if nobody is.
func devSession(ctx context.Context, a *cli.App, request devProfileRequest) (string, error) {
	cfg := client.Config{Addrs: []string{request.Addr}, CAPin: request.CAPin}
	current, err := signedInAs(ctx, a, cfg)
	if err != nil {
		return "", err
	}
	wanted := "user:" + request.User
	somebodyElse := current != "" && current != wanted
	if somebodyElse || request.Password == "" {
		return current, nil
	}
	anonymous, err := client.New(cfg)
	if err != nil {
		return "", err
	}
	defer anonymous.Close()
	result, err := anonymous.Login(ctx, request.User, request.Password)
	switch {
	case client.IsUnauthenticated(err):
		return current, nil
	case err != nil:
		return "", err
	case result.MFAToken != "":
		return current, nil
	}
	_, err = a.SessionFile(cfg).Swap(ctx, result.Tokens())
	return wanted, err
}

// signedInAs returns the principal of the stored session, or "" if there is none that works.
func signedInAs(ctx context.Context, a *cli.App, cfg client.Config) (string, error) {
	cfg, err := a.WithSession(cfg)
	if errors.Is(err, cli.ErrNoCredential) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	cl, err := client.New(cfg)
	if err != nil {
		return "", err
	}
	defer cl.Close()
	me, err := cl.WhoAmI(ctx)
	switch {
	case err == nil:
		return me.Principal, nil
	case cli.ExitCode(ctx, err) == cli.ExitRefused: // it has ended, or its file is damaged
		return "", nil
	}
	return "", err
}

func removeDevProfile(a *cli.App, profiles *cli.Profiles, name, caPin string) error {
	session := string(a.SessionFile(client.Config{CAPin: caPin}))
	for _, file := range []string{session, session + ".lock"} {
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	delete(profiles.Profiles, name)
	if profiles.Current == name {
		profiles.Current = ""
	}
	return a.SaveProfiles(profiles)
}
