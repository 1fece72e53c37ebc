package events

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/lifetime"
	"holdfast/node/internal/framework/pipeline"
)

// This file logs the commands that run in a namespace's sandboxes. They are the tenant's
// data, so they have files of their own, go with their namespace, and reach no alert rule.

const (
	methodCommands = "events.commands"
	// MaxCommandBytes bounds a command's text. An event's other fields are short, so it is no larger than others.
	MaxCommandBytes = 2000
	// commandBytes is a namespace's daily limit for each type on each server: about 25,000 commands.
	commandBytes = 8 << 20
)

type commandLogs struct {
	mu     sync.Mutex
	stores map[string]*store // by commandLogName
}

func (s *Service) commandsDir() string { return filepath.Join(s.store.dir, "commands") }

func (s *Service) commandLogName(namespace string) string {
	if namespace == fsm.DefaultNamespace { // it is never deleted, and has no fixed time of creation
		return namespace
	}
	return string(lifetime.Of(s.host.State, namespace))
}

func (s *Service) commandStore(name string) *store {
	s.commands.mu.Lock()
	defer s.commands.mu.Unlock()
	if s.commands.stores[name] == nil {
		store := newStore(filepath.Join(s.commandsDir(), name), s.host.Now, s.store.dropped)
		store.parents = []string{s.store.dir, s.commandsDir()}
		store.typeBytes = commandBytes
		store.wake = s.store.wake
		s.commands.stores[name] = store
	}
	return s.commands.stores[name]
}

// RecordCommand logs a command, by default its start, without blocking. The caller has removed secrets from e.Detail.
func (s *Service) RecordCommand(e client.Event) {
	e.Time = s.host.Now().UTC()
	e.Type = cmp.Or(e.Type, client.EventCommandStarted)
	e.Severity = client.SeverityInfo
	e.Node = s.nodeName()
	if len(e.Detail) > MaxCommandBytes {
		e.Detail = e.Detail[:MaxCommandBytes] + "..."
	}
	e.Detail = strings.ToValidUTF8(e.Detail, "?")
	s.commandStore(s.commandLogName(e.Namespace)).add(e)
}

func (s *Service) flushCommands() (err error) {
	s.commands.mu.Lock()
	stores := slices.Collect(maps.Values(s.commands.stores))
	s.commands.mu.Unlock()
	for _, store := range stores {
		err = errors.Join(err, store.flush())
	}
	return err
}

// QueryCommands searches the commands of q.Namespace on every server.
func (s *Service) QueryCommands(ctx context.Context, q client.EventQuery) (client.EventList, error) {
	for _, kind := range q.Types {
		if !client.IsCommandType(kind) && category(kind) != "events" {
			return client.EventList{}, pipeline.Errorf(client.CodeInvalid, "commands have the types %s, %s and %s: search for %.64q separately",
				client.EventCommandStarted, client.EventCommandSubmitted, client.EventCommandDeleted, kind)
		}
	}
	if _, exists := fsm.FindNamespace(s.host.State, q.Namespace); !exists {
		return client.EventList{}, pipeline.Errorf(client.CodeNotFound, "namespace %.64q does not exist", q.Namespace)
	}
	namespace := q.Namespace
	q.Namespace = s.commandLogName(namespace) // a server that lags may still know a deleted namesake
	return s.queryAll(ctx, namespace, methodCommands, s.queryOwnCommands, q)
}

func (s *Service) queryOwnCommands(ctx context.Context, q client.EventQuery) (page, error) {
	if !s.isCurrentLog(q.Namespace) {
		return page{}, nil
	}
	store := s.commandStore(q.Namespace)
	q.Namespace = ""
	return store.query(ctx, s.host.NodeID, q)
}

func (s *Service) isCurrentLog(name string) bool {
	return name == fsm.DefaultNamespace || !lifetime.ID(name).Ended(s.host.State)
}

// expireCommands needs a current state.
func (s *Service) expireCommands(now time.Time, days int) error {
	s.commands.mu.Lock()
	maps.DeleteFunc(s.commands.stores, func(name string, _ *store) bool { return !s.isCurrentLog(name) })
	s.commands.mu.Unlock()
	logs, err := os.ReadDir(s.commandsDir())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, log := range logs {
		if s.isCurrentLog(log.Name()) {
			err = errors.Join(err, s.commandStore(log.Name()).expire(now, days))
		} else {
			err = errors.Join(err, os.RemoveAll(filepath.Join(s.commandsDir(), log.Name())))
		}
	}
	return err
}

// isGapInCommands reports whether an event says that commands were dropped, which concerns every target.
func isGapInCommands(e client.Event) bool {
	return e.Type == "events.dropped" && client.IsCommandType(e.Target)
}
