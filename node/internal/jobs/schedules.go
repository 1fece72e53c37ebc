package jobs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/events"
	"holdfast/node/internal/feature"
	"holdfast/node/internal/identity"
	"holdfast/node/internal/leader"
	"holdfast/node/internal/pipeline"
)

// Which ticks run late after they were missed.
const (
	CatchUpLast = "last"
	CatchUpAll  = "all"
	CatchUpNone = "none"
)

const (
	maxCatchUp  = 100         // ticks, with CatchUpAll
	missedAfter = time.Minute // far longer than a failover
	// rescanPause spaces out the scans that busy jobs cause by changing tables.
	rescanPause = 100 * time.Millisecond
	// namespaceTurn ends a round of ticks that wait for registries, so that other namespaces'
	// next ticks are seen. Each tick that has fired wakes the duty for those that are left.
	namespaceTurn = 5 * time.Second
)

// Admit says why a caller may not run a plan now, or returns "". After an error
// it is asked again.
type Admit func(*pipeline.Caller, *fsm.JobPlan) (refusal string, err error)

// Repin returns the command that gives a schedule the images that its tags name now, or
// says why the caller cannot have them. After an error it is asked again.
type Repin func(*pipeline.Caller, fsm.Schedule) (_ fsm.RepinSchedule, refusal string, err error)

// within returns when ctx ends, so that a silent registry cannot hold up the end of a term.
// The lookup goes on until its own timeout, and changes nothing.
func (repin Repin) within(ctx context.Context, c *pipeline.Caller, s fsm.Schedule) (fsm.RepinSchedule, string, error) {
	type outcome struct {
		cmd     fsm.RepinSchedule
		refusal string
		err     error
	}
	done := make(chan outcome, 1)
	go func() {
		cmd, refusal, err := repin(c, s)
		done <- outcome{cmd, refusal, err}
	}()
	select {
	case o := <-done:
		return o.cmd, o.refusal, o.err
	case <-ctx.Done():
		return fsm.RepinSchedule{}, "", ctx.Err()
	}
}

// ScheduleDuties returns the leader's duties that fire schedules. Those that follow tags
// have their own, because they wait for registries.
func ScheduleDuties(h *feature.Host, admit Admit, repin Repin) []leader.Duty {
	fireAll := func(ctx context.Context, due []fsm.Schedule) (err error) {
		for _, s := range due {
			err = errors.Join(err, fire(ctx, h, admit, repin, s))
		}
		return err
	}
	fireByNamespace := func(ctx context.Context, due []fsm.Schedule) error {
		byNamespace := map[string][]fsm.Schedule{}
		for _, s := range due {
			byNamespace[s.Plan.Namespace] = append(byNamespace[s.Plan.Namespace], s)
		}
		var namespaces errgroup.Group
		turnEnds := time.Now().Add(namespaceTurn)
		for _, schedules := range byNamespace {
			namespaces.Go(func() (err error) {
				for ; len(schedules) > 0 && time.Now().Before(turnEnds); schedules = schedules[1:] {
					err = errors.Join(err, fire(ctx, h, admit, repin, schedules[0]))
				}
				return err
			})
		}
		return namespaces.Wait()
	}
	return []leader.Duty{scheduleDuty(h, "fire schedules", false, fireAll), scheduleDuty(h, "fire schedules that follow tags", true, fireByNamespace)}
}

func scheduleDuty(h *feature.Host, name string, followTags bool, fireDue func(context.Context, []fsm.Schedule) error) leader.Duty {
	return leader.Duty{
		Name: name, WakeOn: func(c fsm.Change) bool { return c.Kind == fsm.ChangeTable },
		Step: func(ctx context.Context) (again time.Duration, err error) {
			wake := Now(h).Add(missedAfter / 2) // the clock may be set meanwhile
			var ticks []fsm.Schedule
			for s := range fsm.Schedules.Scan(h.State, "", "") {
				switch due := time.Unix(0, s.NextAt); {
				case (len(s.Follows) > 0) != followTags:
				case s.ReplanAfter != 0:
					err = errors.Join(err, replan(ctx, h, s))
				case s.NextAt == 0:
				case due.After(Now(h)):
					if due.Before(wake) {
						wake = due
					}
				case s.Rules.Overlap != fsm.OverlapWait || s.UnfinishedJob(h.State) == 0:
					ticks = append(ticks, s)
				}
			}
			err = errors.Join(err, fireDue(ctx, ticks))
			select {
			case <-time.After(rescanPause):
			case <-ctx.Done():
			}
			return max(wake.Sub(Now(h)), time.Millisecond), err
		},
	}
}

// Now is the time that schedules go by.
func Now(h *feature.Host) time.Time { return h.Leader.Time() }

// nextFiring applies the catch-up rule to a schedule that is due.
func nextFiring(s fsm.Schedule, now time.Time) (fsm.FireSchedule, error) {
	c, err := ParseCron(s.Rules.Cron, s.Rules.TimeZone)
	if err != nil {
		return fsm.FireSchedule{}, fmt.Errorf("schedule %s: %w", s.Key(), err)
	}
	keep := 1
	if s.Rules.CatchUp == CatchUpAll {
		keep = maxCatchUp
	}
	at := c.latest(time.Unix(0, s.NextAt), now, keep)
	f := fsm.FireSchedule{Ref: s.Ref(), Due: s.NextAt, At: at.UnixNano()}
	if next := c.Next(at); !next.IsZero() {
		f.Next = next.UnixNano()
	}
	if late := now.Sub(at); s.Rules.CatchUp == CatchUpNone && late > missedAfter {
		f.Skip = fmt.Sprintf("it was missed by %s", late.Round(time.Second))
	}
	return f, nil
}

// replan finds a schedule's next tick after the time was set back.
func replan(ctx context.Context, h *feature.Host, s fsm.Schedule) error {
	c, err := ParseCron(s.Rules.Cron, s.Rules.TimeZone)
	if err != nil {
		return fmt.Errorf("schedule %s: %w", s.Key(), err)
	}
	cmd := fsm.ReplanSchedule{Ref: s.Ref(), Due: s.NextAt}
	if next := c.Next(time.Unix(0, s.ReplanAfter)); !next.IsZero() {
		cmd.Next = next.UnixNano()
	}
	return h.Leader.Commit(ctx, fsm.CmdReplanSchedule, cmd)
}

func fire(ctx context.Context, h *feature.Host, admit Admit, repin Repin, s fsm.Schedule) error {
	f, err := nextFiring(s, Now(h))
	if err != nil {
		return err
	}
	owner, err := resolveOwner(h, s)
	if err != nil {
		f.Skip = fmt.Sprintf("its owner %s has lost access: %v", s.Owner, err)
	}
	var pins fsm.RepinSchedule
	if f.Skip == "" && len(s.Follows) > 0 {
		if pins, f.Skip, err = repin.within(ctx, owner, s); err != nil {
			return err
		}
	}
	if len(pins.Images) > 0 {
		if err := h.Leader.Commit(ctx, fsm.CmdRepinSchedule, pins); err != nil {
			return err
		}
		repinned, _ := fsm.Schedules.Get(h.State, s.Key())
		s.Plan = repinned.Plan
	}
	if f.Skip == "" {
		if f.Skip, err = admit(owner, &s.Plan); err != nil {
			return err
		}
	}
	if err := h.Leader.Commit(ctx, fsm.CmdFireSchedule, f); err != nil {
		return err
	}
	if s, _ = fsm.Schedules.Get(h.State, s.Key()); s.LastAt == f.At {
		e := client.Event{Type: "schedule.fired", Severity: "info", Principal: s.Owner, Namespace: s.Plan.Namespace, Target: s.Name, Detail: s.LastJob.String()}
		if s.Skipped != "" {
			e.Type, e.Detail = "schedule.skipped", s.Skipped
		}
		events.Feature.Of(h).Emit(e)
	}
	return nil
}

// resolveOwner returns a schedule's owner with the roles that it holds now. A new MFA
// requirement restricts the owner's sessions, and does not stop their schedules.
func resolveOwner(h *feature.Host, s fsm.Schedule) (*pipeline.Caller, error) {
	c := &pipeline.Caller{Principal: s.Owner, Role: fsm.RoleNone}
	if c.Requested = s.Plan.Namespace; s.Confined {
		c.Confined = c.Requested
	}
	err := identity.Feature.Of(h).ActAs(c, s.CreatedAt)
	c.Roles, c.Dormant = append(c.Roles, c.Dormant...), nil
	return c, err
}
