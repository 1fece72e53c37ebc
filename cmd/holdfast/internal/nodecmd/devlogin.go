//go:build linux && !clientonly

package nodecmd

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/node"
)

// devPasswordsDir, in a dev node's data directory, has the password of each user that --login has created.
const devPasswordsDir = "dev-passwords"

// devUser is the person whom dev --login signs in.
type devUser struct {
	app     *cli.App
	own     *client.HostAccount // whose profiles are written
	ofTasks *client.HostAccount // the same, unless dev has --host-account
	caPin   string              // of the cluster, once they may have a profile for it
}

// sudoUser returns whoever ran sudo, or nil if nobody needs to sign in.
func sudoUser(ctx context.Context, a *cli.App, cfg node.Config) (*devUser, error) {
	if err := requireRoot("dev --login\n" + cli.DockerAdvice); err != nil {
		return nil, err
	}
	name, _ := a.Env("SUDO_USER")
	if name == "" || name == "root" {
		a.Warn("--login signs nobody in, because no other user ran sudo; root needs no sign-in")
		return nil, nil
	}
	own, err := cli.ParseHostAccount(ctx, name)
	if err != nil {
		return nil, cli.Usagef("--login: SUDO_USER: %w", err)
	}
	if strings.HasPrefix(cfg.Data, own.Home+"/") {
		a.Warn("no task can mount %s, because the data directory is inside it: for Slurm's commands, pass --data /var/lib/holdfast-dev", own.Home)
	}
	return &devUser{app: a, own: own, ofTasks: cmp.Or(cfg.Sandbox.LocalAccount, own)}, nil
}

// signIn gives the person a user in the cluster, a profile and a session.
func (u *devUser) signIn(ctx context.Context, data string, r node.Ready) (devProfile, error) {
	admin, err := client.New(client.Config{UnixSocket: r.Socket})
	if err != nil {
		return devProfile{}, err
	}
	defer admin.Close()
	name := strings.ToLower(u.own.Name)
	password, err := u.ensureUser(ctx, admin, name, filepath.Join(data, devPasswordsDir, url.PathEscape(name)))
	if err != nil {
		return devProfile{}, fmt.Errorf("create the user %s: %w", name, err)
	}
	u.caPin = r.CAPin
	return u.editProfile(ctx, devProfileRequest{Addr: r.Addr, CAPin: r.CAPin, User: name, Password: password})
}

// ensureUser creates the user if there is none, and returns the password that it gave them.
// A user whom somebody else has created is left alone, and the password is then empty.
func (u *devUser) ensureUser(ctx context.Context, admin *client.Client, name, passwordFile string) (string, error) {
	list, err := admin.Users(ctx)
	if err != nil {
		return "", err
	}
	exists := slices.ContainsFunc(list.Users, func(other client.User) bool { return other.Name == name })
	if !exists {
		password := rand.Text()
		if err := cli.WritePrivate(passwordFile, []byte(password)); err != nil {
			return "", err
		}
		if _, err := admin.CreateUser(ctx, client.UserRequest{Name: name, Role: "submitter", Password: password}); err != nil {
			return "", err
		}
	}
	password, err := os.ReadFile(passwordFile)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	// The node offers the account as it is at each start, so the binding must follow.
	_, err = admin.UpdateUser(ctx, name, client.UserUpdate{HostAccount: u.ofTasks})
	return string(password), err
}

// forget removes the profile and the session of a temporary cluster.
func (u *devUser) forget(ctx context.Context) {
	if u.caPin == "" {
		return
	}
	if _, err := u.editProfile(ctx, devProfileRequest{CAPin: u.caPin, Remove: true}); err != nil {
		u.app.Warn("%v", err)
	}
}

// editProfile runs DevProfileCmd as the person. Root must not follow the links in
// their home, or leave files of its own there.
func (u *devUser) editProfile(ctx context.Context, request devProfileRequest) (profile devProfile, _ error) {
	input, err := json.Marshal(request)
	if err != nil {
		return profile, err
	}
	credential := &syscall.Credential{Uid: u.own.UID, Gid: u.own.GID}
	for _, group := range u.own.Groups {
		credential.Groups = append(credential.Groups, group.ID)
	}
	configHome, _ := u.app.Env("XDG_CONFIG_HOME")
	child := exec.CommandContext(ctx, "/proc/self/exe", "config", devProfileCommand, fmt.Sprint("--quiet=", u.app.Quiet))
	child.Args[0] = "holdfast"
	child.Dir = "/"
	child.Env = []string{"HOME=" + u.own.Home, "XDG_CONFIG_HOME=" + configHome}
	child.SysProcAttr = &syscall.SysProcAttr{Credential: credential}
	child.Stdin, child.Stderr = bytes.NewReader(input), u.app.Err
	output, err := child.Output()
	if err != nil {
		return profile, fmt.Errorf("update the profiles of %s: %w", u.own.Name, cmp.Or(ctx.Err(), err))
	}
	err = json.Unmarshal(output, &profile)
	return profile, err
}
