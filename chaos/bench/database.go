package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/client"
)

// database is one size of the SQLite benchmark.
type database struct {
	id, name string
	rows     int // of a kilobyte
	target   float64
	seconds  int // long enough for several saves
}

var databases = []database{{"ws-sqlite-small", "25 MB", 25_000, 0.9, 45}, {"ws-sqlite-large", "1 GiB", 1 << 20, 0.8, 120}}

const (
	createDatabase = `sqlite3 bank.db "pragma journal_mode = wal; create table account(id integer primary key, amount integer, note blob);
with recursive ids(id) as (select 0 union all select id + 1 from ids where id < $0 - 1) insert into account select id, 100, randomblob(1000) from ids"`

	// transact moves amounts between random rows for $1 seconds. For each pause of 10 ms
	// or more it prints the end and the length in milliseconds, and at last the transactions a second.
	transact = `timeout $1 awk -v rows=$0 'BEGIN { print "pragma synchronous = normal;"; srand(); for (i = 0; i < 1e8; i++) {
printf "begin; update account set amount = amount - 7 where id = %d; update account set amount = amount + 7 where id = %d; commit; ", rand() * rows, rand() * rows
print "select cast((julianday() - 2440587.5) * 86400000 as integer);" } }' | sqlite3 bank.db 2>/dev/null |
awk 'NR == 1 { first = $1 } NR > 1 && $1 - last >= 10 { print $1, $1 - last } { last = $1 } END { print NR * 1000 / (last - first) }'`

	// readDatabase prints the milliseconds of one read from the page cache.
	readDatabase = `cat bank.db >/dev/null; began=$(date +%s%N); cat bank.db >/dev/null; echo $((($(date +%s%N) - began) / 1000))e-3`

	// unsavedSeconds ends a run before the first automatic save, which waits for ten.
	unsavedSeconds = 7
)

func (w *workspaceBench) sqlite(ctx context.Context) error {
	for _, db := range databases {
		if w.quick {
			db.rows /= 100
			db.seconds = 15
		}
		if err := w.sqliteOf(ctx, db); err != nil {
			return fmt.Errorf("%s: %w", db.id, err)
		}
	}
	return nil
}

func (w *workspaceBench) sqliteOf(ctx context.Context, db database) error {
	if _, err := w.launchWithTree(ctx, db.id, &client.TaskSpec{Resources: client.Resources{MemoryBytes: 2 << 30}}); err != nil {
		return err
	}
	if err := w.exec(ctx, db.id, "sh", "-c", createDatabase, fmt.Sprint(db.rows)); err != nil {
		return err
	}
	var without float64
	var with databaseRun
	for i, seconds := range []int{unsavedSeconds, db.seconds, unsavedSeconds} {
		wantSaves := i == 1
		run, err := w.transact(ctx, db, seconds)
		switch {
		case err != nil:
			return err
		case len(run.saves) > 0 != wantSaves:
			return fmt.Errorf("%d automatic saves within %d s", len(run.saves), seconds)
		case wantSaves:
			with = run
		default:
			without += run.rate / 2
			if err := w.set.Add(db.id+"-unsaved-pause", run.longestPause(time.Time{}, time.Now())); err != nil {
				return err
			}
		}
	}
	r, err := w.client.ExecWorkspace(ctx, db.id, client.ExecRequest{Command: []string{"sh", "-c", readDatabase}}, nil)
	if err != nil {
		return err
	}
	var read float64
	if _, err := fmt.Sscan(r.Stdout, &read); err != nil {
		return fmt.Errorf("%w: %+v", err, r)
	}
	var previous time.Time
	for _, saved := range with.saves {
		pause := with.longestPause(previous, saved)
		err = errors.Join(err, w.set.Add(db.id+"-pause", pause), w.set.Add(db.id+"-pause/read", pause/read), w.set.Add(db.id+"-worst/read", pause/read))
		previous = saved
	}
	w.set.Note(db.id, "%.0f a second, and %.0f without saves; %d saves; one read takes %.0f ms", with.rate, without, len(with.saves), read)
	return errors.Join(err, w.set.Add(db.id, with.rate/without), w.client.DeleteWorkspace(ctx, db.id))
}

// databaseRun is what happened while transact ran.
type databaseRun struct {
	rate   float64
	pauses map[time.Time]float64 // their milliseconds, by their ends
	saves  []time.Time           // when each was complete
}

func (r databaseRun) longestPause(from, to time.Time) (ms float64) {
	for end, pause := range r.pauses {
		if end.After(from) && !end.After(to) {
			ms = max(ms, pause)
		}
	}
	return ms
}

// transact begins right after a save.
func (w *workspaceBench) transact(ctx context.Context, db database, seconds int) (run databaseRun, err error) {
	before, err := w.client.SaveWorkspace(ctx, db.id)
	if err != nil {
		return run, err
	}
	watching, stop := context.WithCancel(ctx)
	saves := make(chan []time.Time)
	go func() { saves <- w.watchSaves(watching, db.id, *before.SavedAt) }()
	command := []string{"sh", "-c", transact, fmt.Sprint(db.rows), fmt.Sprint(seconds)}
	r, err := w.client.ExecWorkspace(ctx, db.id, client.ExecRequest{Command: command, Timeout: client.Duration(5 * time.Minute)}, nil)
	stop()
	run.saves = <-saves
	if err != nil {
		return run, err
	}
	run.pauses = map[time.Time]float64{}
	for line := range strings.Lines(r.Stdout) {
		var end int64
		var pause float64
		if strings.Contains(line, " ") {
			_, err = fmt.Sscan(line, &end, &pause)
			run.pauses[time.UnixMilli(end)] = pause
		} else {
			_, err = fmt.Sscan(line, &run.rate)
		}
		if err != nil {
			return run, fmt.Errorf("%w: %+v", err, r)
		}
	}
	return run, nil
}

// watchSaves returns the times of a workspace's saves after one, once ctx has ended.
func (w *workspaceBench) watchSaves(ctx context.Context, name string, after time.Time) (saves []time.Time) {
	for tick := time.Tick(time.Second); ; {
		select {
		case <-ctx.Done():
			return slices.CompactFunc(saves, time.Time.Equal)
		case <-tick:
		}
		if now, err := w.client.Workspace(ctx, name); err == nil && now.SavedAt.After(after) {
			saves = append(saves, *now.SavedAt)
		}
	}
}
