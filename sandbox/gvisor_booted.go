package sandbox

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/stdio"
)

// Booted is a guest that waits for its attempt. It has its files and limits, and only its agent
// runs. It has no secrets, no variables and no way to the outside. It starts at most once.
type Booted struct {
	guest *Guest
	take  func() bool // reports whether the guest is now the caller's to dispose of
}

var errOtherSpec = errors.New("it was booted for another spec")

// CanBootEarly reports whether Boot takes the spec. Whatever else is mounted must be
// checked and opened when an attempt starts, and gVisor takes no mounts after its boot.
func (s Spec) CanBootEarly() bool {
	mounts := len(s.Mounts)+len(s.Attachments) > 0 || s.Scratch != nil || s.Volume != nil || s.Docker || s.Build
	return s.Idle && !mounts && len(s.Stdin) == 0 && s.StdinFile == nil
}

// fixedAtBoot returns the spec without what Booted.Start can still give a guest.
func (s Spec) fixedAtBoot() Spec {
	s.Owner = ""
	s.ID = "booted"
	s.Command = []string{"idle"}
	s.Env = nil
	s.WorkDir = "/"
	s.Secrets = nil
	s.Deadline = nil
	s.Proxy = nil
	s.Gateway = nil
	s.TolerateLimits = false
	return s
}

// Boot does the slow part of Start ahead of time. The spec's Overlay must not be changed
// afterwards. ctx bounds only the boot, and the caller must call Close.
func (g *GVisor) Boot(ctx context.Context, spec Spec) (*Booted, error) {
	if err := g.require(); err != nil {
		return nil, err
	}
	if !spec.CanBootEarly() {
		return nil, invalid("Idle", "only an idle sandbox without mounts or input can boot early")
	}
	guest, err := g.newAdmitted(spec.fixedAtBoot(), g.program)
	if err != nil {
		return nil, err
	}
	guest.early = true
	if err := guest.boot(ctx, Streams{}, ""); err != nil {
		guest.abandon()
		return nil, err
	}
	return &Booted{guest: guest, take: context.AfterFunc(guest.alive, guest.dispose)}, nil
}

// Start is GVisor.Start. The spec may differ from that of Boot in its ID, owner, command, variables,
// working directory, secrets, deadline, proxy and gateway. After an error the guest is gone, and
// another may start on its files.
func (b *Booted) Start(ctx context.Context, spec Spec, out Streams) (*Guest, error) {
	g := b.guest
	if waited := b.take(); !waited {
		return nil, errEnded
	}
	if err := g.complete(ctx, spec, out); err != nil {
		g.abandon()
		return nil, err
	}
	g.follow(ctx, out)
	return g, nil
}

// Close kills the guest, even if it has started, and waits until it is gone.
func (b *Booted) Close() {
	b.guest.Kill(EndCancelled)
	<-b.guest.done
}

// complete is the rest of boot for an early guest.
func (g *Guest) complete(ctx context.Context, spec Spec, out Streams) error {
	spec, err := spec.normalize()
	if err != nil {
		return err
	}
	if !bootsAlike(g.spec, spec) || stdio.Same(out.Stdout, out.Stderr) {
		return errOtherSpec
	}
	if g.kernelHasExited() { // a request to its agent would only time out
		return errEnded
	}
	if err := errors.Join(g.runtime.require(), g.runtime.machine.check()); err != nil {
		return err
	}
	g.adopt(spec, out)
	if err := g.enforceDeadline(); err != nil {
		return err
	}
	if err := fillSecrets(g.secrets, spec.Secrets, g.onHost(g.user)); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, startTimeout, fmt.Errorf("gVisor did not start within %s", startTimeout))
	defer cancel()
	return g.run(ctx, out)
}

// bootsAlike compares whole specs, so that a new field counts as fixed at the boot.
func bootsAlike(booted, spec Spec) bool {
	sameFiles := spec.Overlay != nil && spec.Overlay.Volume == booted.Overlay.Volume
	return sameFiles && reflect.DeepEqual(booted.fixedAtBoot(), spec.fixedAtBoot())
}

func (g *Guest) kernelHasExited() bool {
	exited := true
	_ = linux.WithFD(g.kernel, func(fd int) error { // after an error of poll, a request tells
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		exited = n > 0
		return err
	})
	return exited
}

func (g *Guest) adopt(spec Spec, out Streams) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.spec = spec
	g.started = time.Now()
	for i, w := range []io.Writer{out.Stdout, out.Stderr} {
		if w != nil {
			g.streams[i].W = w
		}
	}
}
