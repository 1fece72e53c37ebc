package deploycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/deploy"
)

const pinFetchTimeout = 5 * time.Second

// useProfile chooses the cluster's profile and, if it exists, fetches the pinned
// host keys with it, so that they apply before the first SSH connection.
func (d *deployment) useProfile(ctx context.Context, fromInventory string, fleet *deploy.Fleet) error {
	p, err := d.LoadProfiles()
	if err != nil {
		return err
	}
	fromEnv, _ := d.Env("HOLDFAST_PROFILE")
	d.profile = cmp.Or(d.ProfileName, fromInventory, fromEnv, p.Current, "default")
	if _, d.hadProfile = p.Profiles[d.profile]; d.hadProfile {
		d.ProfileName = d.profile
	} else if addr, _ := d.Env("HOLDFAST_ADDR"); addr == "" && !d.Conn.Names() {
		return nil
	}
	err = d.With(func(cl *client.Client) error {
		fetch := func(opts ...client.CallOption) (*client.HostKeyList, error) {
			ctx, cancel := context.WithTimeout(ctx, pinFetchTimeout)
			defer cancel()
			return cl.HostKeys(ctx, opts...)
		}
		list, err := fetch()
		if client.IsUnavailable(err) || errors.Is(err, context.DeadlineExceeded) {
			list, err = fetch(client.Stale(0)) // operators need their hosts most when there is no quorum
		}
		if err != nil {
			return err
		}
		return fleet.RequirePins(ctx, list.Keys)
	})
	if err != nil && !client.IsNotFound(err) { // a cluster of 0.1.0 that is about to be upgraded lacks the route
		d.Note("the cluster's pinned host keys will be checked after login: %s", cli.Clean(err.Error()))
	}
	return nil
}

// saveProfile creates the profile or adds addresses to it. It never replaces credentials.
func (d *deployment) saveProfile(access deploy.Access) error {
	p, err := d.LoadProfiles()
	if err != nil {
		return err
	}
	c, ok := p.Profiles[d.profile]
	if ok && (c.CAPin != access.CAPin || c.Socket != "") {
		d.profileNote = fmt.Sprintf("profile %s does not pin this cluster's CA and was not changed; pass a new name with --profile to create one", d.profile)
		return nil
	}
	if !ok {
		if c.Token, err = access.NewToken(); err != nil {
			return err
		}
		c.CAPin = access.CAPin
	}
	for _, addr := range access.Addrs {
		if !slices.Contains(c.Addrs, addr) {
			c.Addrs = append(c.Addrs, addr)
		}
	}
	p.Profiles[d.profile], p.Current = c, cmp.Or(p.Current, d.profile)
	d.profileNote = fmt.Sprintf("profile %[1]s is in %[2]s. Try:\n  holdfast run --profile %[1]s -- echo hello", d.profile, d.ProfilesPath())
	return d.SaveProfiles(p)
}

// removeProfile deletes the profile if it belongs to the cluster with this CA.
func (d *deployment) removeProfile(caPin string) error {
	p, err := d.LoadProfiles()
	if err != nil || p.Profiles[d.profile].CAPin != caPin {
		return err
	}
	delete(p.Profiles, d.profile)
	if p.Current == d.profile {
		p.Current = ""
	}
	d.profileNote = "removed profile " + d.profile
	return d.SaveProfiles(p)
}
