package hostgroups

import (
	"cmp"
	"context"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"holdfast/sandbox"
)

// relistAfter bounds the load on a directory service. A change of the host's own files counts at once.
const relistAfter = 10 * time.Minute

// localFiles change when the host's own accounts do.
var localFiles = [2]string{"/etc/passwd", "/etc/group"}

func localChangeTimes() (changedAt [2]time.Time) {
	for i, name := range localFiles {
		if info, err := os.Stat(name); err == nil {
			changedAt[i] = info.ModTime()
		}
	}
	return changedAt
}

// nameCache has the users and groups that the host lists. The zero value is ready.
type nameCache struct {
	mu        sync.Mutex
	users     []sandbox.NamedUser
	groups    []sandbox.Group
	nameOf    map[uint32]string // the first of each group
	listedAt  time.Time
	changedAt [2]time.Time  // of localFiles, at that time
	listing   chan struct{} // is closed when the latest listing has ended
	awaited   chan struct{} // likewise, for the latest that attempts wait for
}

// addTo gives an account the host's names, after those that it has.
func (c *nameCache) addTo(ctx context.Context, account *sandbox.HostAccount, now time.Time) {
	select {
	case <-c.refresh(ctx, now):
	case <-ctx.Done():
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	account.OtherUsers = append(account.OtherUsers, c.users...)
	// Groups that were bound without a name precede the host's list, whose end a sandbox may leave out.
	for _, g := range account.OtherGroups {
		if g.Name == "" {
			g.Name = cmp.Or(c.nameOf[g.ID], strconv.Itoa(int(g.ID)))
			account.OtherGroups = append(account.OtherGroups, g)
		}
	}
	account.OtherGroups = append(account.OtherGroups, c.groups...)
}

// refresh starts a listing if one is due, and returns a channel that is closed when the names can be used.
// Attempts wait only for the first listing and for a local change, since a directory service may hang.
func (c *nameCache) refresh(ctx context.Context, now time.Time) <-chan struct{} {
	changedAt := localChangeTimes()
	c.mu.Lock()
	defer c.mu.Unlock()
	usable := c.listing != nil && changedAt == c.changedAt
	if usable && now.Sub(c.listedAt).Abs() < relistAfter {
		return c.awaited
	}
	previous, done := c.listing, make(chan struct{})
	if !usable {
		c.awaited = done
	}
	c.listing, c.listedAt, c.changedAt = done, now, changedAt
	go func() {
		defer close(done)
		if previous != nil {
			<-previous
		}
		c.list(context.WithoutCancel(ctx)) // other attempts share it
	}()
	return c.awaited
}

// list keeps the last names if the directory service fails. Without any, it takes those of the host's files.
func (c *nameCache) list(ctx context.Context) {
	c.mu.Lock()
	isFirst := c.users == nil
	c.mu.Unlock()
	users, groups, err := listNames(ctx)
	if err != nil && isFirst {
		users, groups, err = listNames(ctx, "--service=files")
	}
	if err != nil {
		return
	}
	nameOf := map[uint32]string{}
	for _, g := range groups {
		nameOf[g.ID] = cmp.Or(nameOf[g.ID], g.Name)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.users, c.groups, c.nameOf = users, groups, nameOf
}

func listNames(ctx context.Context, options ...string) (users []sandbox.NamedUser, groups []sandbox.Group, _ error) {
	passwd, err := ask(ctx, "getent", append(options, "passwd")...)
	if err != nil {
		return nil, nil, err
	}
	group, err := ask(ctx, "getent", append(options, "group")...)
	if err != nil {
		return nil, nil, err
	}
	for line := range strings.Lines(passwd) {
		if fields := strings.Split(line, ":"); len(fields) == 7 {
			users = append(users, sandbox.NamedUser{Name: fields[0], UID: idOf(fields[2]), GID: idOf(fields[3]), Home: fields[5]})
		}
	}
	for line := range strings.Lines(group) {
		if fields := strings.Split(line, ":"); len(fields) == 4 {
			groups = append(groups, sandbox.Group{Name: fields[0], ID: idOf(fields[2])})
		}
	}
	return users, groups, nil
}

// idOf returns 0, which no range has, for what is no number.
func idOf(text string) uint32 {
	id, _ := strconv.ParseUint(text, 10, 32)
	return uint32(id)
}
