package deploycmd

import (
	"fmt"
	"strings"
	"sync"

	"holdfast/cmd/holdfast/internal/cli"
)

const maxLiveHosts = 20 // more lines could scroll off the screen, where they cannot be redrawn

// progressBoard keeps one line per host up to date on a terminal, and otherwise logs each change.
type progressBoard struct {
	app *cli.App

	mu     sync.Mutex
	hosts  []string
	status map[string]string
	drawn  int // lines on the screen
}

func (b *progressBoard) set(host, status string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	old, known := b.status[host]
	if !known {
		b.hosts = append(b.hosts, host)
	}
	if b.status[host] = status; old == status || b.app.Quiet {
		return
	}
	if term, _ := b.app.Env("TERM"); !b.app.ErrTTY || term == "dumb" || len(b.hosts) > maxLiveHosts {
		b.drawn = 0
		fmt.Fprintf(b.app.Err, "%s: %s\n", cli.Clean(host), status)
		return
	}
	b.erase()
	for _, h := range b.hosts {
		fmt.Fprintf(b.app.Err, "%-28.28s %s\n", strings.ReplaceAll(cli.Clean(h), "\n", " "), b.status[h])
	}
	b.drawn = len(b.hosts)
}

func (b *progressBoard) erase() {
	if b.drawn > 0 {
		fmt.Fprintf(b.app.Err, "\x1b[%dA\r\x1b[J", b.drawn)
		b.drawn = 0
	}
}

// pause frees the terminal for a prompt.
func (b *progressBoard) pause() (resume func()) {
	b.mu.Lock()
	b.erase()
	return b.mu.Unlock
}

func (b *progressBoard) ask(question string) bool {
	defer b.pause()()
	return b.app.Confirm(false, func() (string, error) { return question, nil }) == nil
}

func (b *progressBoard) askHidden(prompt string) (string, error) {
	defer b.pause()()
	fmt.Fprintf(b.app.Err, "%s: ", cli.Clean(prompt))
	defer fmt.Fprintln(b.app.Err)
	return b.app.In.(*cli.Input).Hidden()
}
