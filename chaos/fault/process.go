package fault

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/chaos/fault/group"
	"holdfast/chaos/proc"
	"holdfast/client"
)

// kill is kill -9. Its proof is the kernel's own word on how the process ended.
func kill(s *Strike) actions {
	return actions{
		owns:   true,
		inject: func(context.Context) error { return s.each(func(n *Node) error { return n.Kill() }) },
		bit: func(context.Context) (string, error) {
			for _, n := range s.Targets {
				if n.Alive() || n.ExitCode() != -1 {
					return "", fmt.Errorf("%s was not ended by a signal", n.Name)
				}
			}
			return strings.Join(s.Names(), ", ") + " ended by SIGKILL", nil
		},
		heal: s.revive,
	}
}

// pause is SIGSTOP. The node's sandboxes go on, and must end with its lease.
func pause(s *Strike) actions {
	return actions{
		owns:   true,
		inject: func(ctx context.Context) error { return s.each(func(n *Node) error { return n.standStill(ctx) }) },
		bit: func(context.Context) (string, error) {
			for _, n := range s.Targets {
				if _, err := proc.Still(n.PID()); err != nil {
					return "", fmt.Errorf("%s: %w", n.Name, err)
				}
			}
			return "every thread of " + strings.Join(s.Names(), ", ") + " stands still", nil
		},
		heal: func(ctx context.Context) error {
			err := s.each(func(n *Node) error { return quick(n, syscall.SIGCONT) })
			// One that lost its lease or its disk may have ended meanwhile.
			return errors.Join(err, s.revive(ctx))
		},
	}
}

// standStill pauses the node's process, and returns when all its threads have stopped.
func (n *Node) standStill(ctx context.Context) error {
	n.stopping.Lock()
	defer n.stopping.Unlock()
	if err := n.Pause(); err != nil {
		return err
	}
	return until(ctx, n.Name+" to stand still", func() error {
		_, err := proc.Still(n.PID())
		return err
	})
}

// zombie is a pause that outlasts the node's lease: the others must have given its
// attempts away before it wakes.
func zombie(s *Strike) actions {
	a := pause(s)
	still := a.bit
	a.bit = func(ctx context.Context) (string, error) {
		text, err := still(ctx)
		for _, n := range s.Targets {
			if err == nil {
				err = s.lab.others(ctx, n, n.Name+" to lose its lease", func(says *client.Node) error {
					if says.State != "lost" {
						return fmt.Errorf("another node says that it is %s", says.State)
					}
					return nil
				})
			}
		}
		return text + ", and its lease is over", err
	}
	return a
}

// grouped is a fault by a cgroup per target.
func grouped(s *Strike, controller string, set, bit func(*Node, *group.Group) error, unset func(*group.Group) error) actions {
	groups := make([]*group.Group, len(s.Targets))
	return actions{
		owns: true,
		inject: func(context.Context) error {
			for i, n := range s.Targets {
				g, err := group.New(controller, n.PID(), fmt.Sprintf("%s-%d", n.Name, time.Now().UnixNano()))
				if err != nil {
					return err
				}
				groups[i] = g
				if err := set(n, g); err != nil {
					return fmt.Errorf("%s: %w", n.Name, err)
				}
			}
			return nil
		},
		bit: func(ctx context.Context) (string, error) {
			for i, n := range s.Targets {
				if err := until(ctx, n.Name+" to feel it", func() error { return bit(n, groups[i]) }); err != nil {
					return "", err
				}
			}
			return "the cgroup of " + strings.Join(s.Names(), ", ") + " says so", nil
		},
		heal: func(ctx context.Context) error {
			var errs []error
			for _, g := range groups {
				if g == nil {
					continue
				}
				if unset != nil {
					errs = append(errs, unset(g))
				}
				errs = append(errs, g.Close(ctx))
			}
			return errors.Join(append(errs, s.revive(ctx))...)
		},
	}
}

// freeze stands the node and all its tasks still together, as a paused virtual
// machine does. Beyond the lease no software on the node can keep a task from
// an effect after the thaw, so freezes are shorter; see docs/operate/chaos.md.
func freeze(s *Strike) actions {
	return grouped(s, "freezer",
		func(n *Node, g *group.Group) error {
			return errors.Join(g.Freeze(), g.Add(descendants(n.PID())))
		},
		func(_ *Node, g *group.Group) error {
			frozen, err := g.Frozen()
			if err == nil && !frozen {
				err = errors.New("not frozen yet")
			}
			return err
		},
		nil) // leaving the group thaws a process; one that forked in there would have a child without an origin
}

// descendants are the processes below one.
func descendants(pid int) []int {
	children := map[int][]int{}
	stats, _ := filepath.Glob("/proc/[0-9]*/stat") // the pattern is right
	for _, path := range stats {
		b, err := os.ReadFile(path)
		if err != nil {
			continue // it has ended
		}
		_, rest, _ := strings.Cut(string(b), ") ")
		f := strings.Fields(rest)
		if len(f) < 2 {
			continue
		}
		parent, _ := strconv.Atoi(f[1])
		child, _ := strconv.Atoi(filepath.Base(filepath.Dir(path)))
		children[parent] = append(children[parent], child)
	}
	var out []int
	for todo := children[pid]; len(todo) > 0; {
		next := todo[0]
		todo = append(todo[1:], children[next]...)
		out = append(out, next)
	}
	return out
}

// oom lowers the memory limit below what the node needs for its next step.
func oom(s *Strike) actions {
	return grouped(s, "memory",
		func(_ *Node, g *group.Group) error { return g.LimitMemory(256 << 10) },
		func(n *Node, g *group.Group) error {
			if kills, err := g.OOMKills(); err != nil || kills == 0 {
				return fmt.Errorf("%d killed: %w", kills, err)
			}
			if n.Alive() {
				return errors.New("it still lives")
			}
			return nil
		}, nil)
}

func starveCPU(s *Strike) actions {
	share := s.Step.With.Ratio("share")
	return grouped(s, "cpu",
		func(_ *Node, g *group.Group) error { return g.LimitCPU(share) },
		func(_ *Node, g *group.Group) error {
			held, err := g.Throttled()
			if err == nil && held < 2 {
				err = fmt.Errorf("held back %d times", held)
			}
			return err
		}, nil)
}

// starveDescriptors sets the limit of descriptors to what the node has open, so
// that the next connection or file has none.
func starveDescriptors(s *Strike) actions {
	n := s.Targets[0]
	var before unix.Rlimit
	var pid int
	limit := func(new, old *unix.Rlimit) error {
		return unix.Prlimit(pid, unix.RLIMIT_NOFILE, new, old)
	}
	return actions{
		owns: true,
		inject: func(ctx context.Context) error {
			if err := until(ctx, "a response to a new client", func() error { return greets(ctx, n) }); err != nil {
				return err
			}
			pid = n.PID()
			if err := limit(nil, &before); err != nil {
				return err
			}
			return limit(&unix.Rlimit{Cur: 3, Max: before.Max}, nil)
		},
		bit: func(ctx context.Context) (string, error) {
			// A client's connection is refused a descriptor: no answer comes.
			return "a new client got no response", until(ctx, "no descriptor", func() error {
				if greets(ctx, n) == nil {
					return errors.New("a new client was answered")
				}
				return nil
			})
		},
		heal: func(ctx context.Context) error {
			if n.Alive() && n.PID() == pid {
				if err := limit(&before, nil); err != nil && !errors.Is(err, unix.ESRCH) {
					return err
				}
			}
			return s.revive(ctx)
		},
	}
}

// greets is nil if a node answers a new client soon.
func greets(ctx context.Context, n *Node) error {
	var fresh asker
	defer fresh.close()
	cl, err := fresh.client(n.Dir)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	_, err = cl.Cluster(ctx)
	return err
}

// restartLoop kills and starts again, as a crashing program under a service
// manager does.
func restartLoop(s *Strike) actions {
	n, every := s.Targets[0], s.Step.With.Duration("every")
	var kills atomic.Int64
	var stop func() error
	return actions{
		owns: true,
		inject: func(ctx context.Context) error {
			stop = loop(ctx, func(ctx context.Context) error {
				if err := n.Kill(); err != nil {
					return err
				}
				kills.Add(1)
				if err := s.lab.cluster.StartNode(n.Node); err != nil {
					return err
				}
				return pass(ctx, every)
			})
			return nil
		},
		bit: func(ctx context.Context) (string, error) {
			err := until(ctx, "two kills", func() error {
				if kills.Load() < 2 {
					return fmt.Errorf("%d kills", kills.Load())
				}
				return nil
			})
			return fmt.Sprintf("%s was killed over and over", n.Name), err
		},
		heal: func(ctx context.Context) error { return errors.Join(stop(), s.revive(ctx)) },
	}
}

// pass lets time go by.
func pass(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
