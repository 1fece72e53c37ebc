package jobs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/leader"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/security/events"
	"holdfast/node/internal/security/identity"
	"holdfast/node/internal/work/commandlog"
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
)

// Admit says why a caller may not run a plan now, or returns "". After an error
// it is asked again.
type Admit func(*pipeline.Caller, *fsm.JobPlan) (refusal string, err error)

// Repin returns the command that gives a schedule what its tags and URLs name now, for a tick, or
// says why the caller cannot have them. After an error it is asked again.
type Repin func(_ context.Context, _ *pipeline.Caller, _ fsm.Schedule, tick time.Time) (_ fsm.RepinSchedule, refusal string, err error)

// ScheduleDuty returns the leader's duty that fires schedules.
func ScheduleDuty(h *feature.Host, admit Admit, repin Repin) leader.Duty {
	ticks := newLanes(func(ctx context.Context, s fsm.Schedule) error { return fire(ctx, h, admit, repin, s) })
	return leader.Duty{
		Name: "fire schedules", WakeOn: func(c fsm.Change) bool { return c.Kind == fsm.ChangeTable },
		Step: func(ctx context.Context) (again time.Duration, err error) {
			wake := Now(h).Add(missedAfter / 2) // the clock may be set meanwhile
			var due []fsm.Schedule
			for s := range fsm.Schedules.Scan(h.State, "", "") {
				_, held := s.Hold(h.State)
				switch next := time.Unix(0, s.NextAt); {
				case s.ReplanAfter != 0:
					err = errors.Join(err, replan(ctx, h, s))
				case s.NextAt == 0 || held:
				case next.After(Now(h)):
					if next.Before(wake) {
						wake = next
					}
				case s.Rules.Overlap != fsm.OverlapWait || s.UnfinishedJob(h.State) == 0:
					due = append(due, s)
				}
			}
			err = errors.Join(err, ticks.start(ctx, due))
			select {
			case <-time.After(rescanPause):
			case <-ctx.Done():
			}
			again = max(wake.Sub(Now(h)), time.Millisecond)
			if len(due) > 0 { // their lanes may end without a change that wakes the duty
				again = min(again, lanePause)
			}
			return again, err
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
	owner, err := ScheduleOwner(h, s)
	if err != nil {
		f.Skip = fmt.Sprintf("its owner %s has lost access: %v", s.Owner, err)
	}
	var pins fsm.RepinSchedule
	if f.Skip == "" {
		if pins, f.Skip, err = repin(ctx, owner, s, time.Unix(0, f.At)); err != nil {
			return err
		}
	}
	if !pins.Empty() {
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
		} else {
			commandlog.RecordJob(h, &pipeline.Caller{Principal: s.Owner}, client.EventCommandSubmitted, "run-schedule", &fsm.Job{ID: s.LastJob, Owner: s.Owner, Plan: s.Plan})
		}
		events.Feature.Of(h).Emit(e)
	}
	return nil
}

// ScheduleOwner returns a schedule's owner with the roles that it holds now. A new MFA
// requirement restricts the owner's sessions, and does not stop their schedules.
func ScheduleOwner(h *feature.Host, s fsm.Schedule) (*pipeline.Caller, error) {
	c := &pipeline.Caller{Principal: s.Owner, Role: fsm.RoleNone}
	if c.Requested = s.Plan.Namespace; s.Confined {
		c.Confined = c.Requested
	}
	err := identity.Feature.Of(h).ActAs(c, s.CreatedAt)
	c.Roles, c.Dormant = append(c.Roles, c.Dormant...), nil
	return c, err
}
