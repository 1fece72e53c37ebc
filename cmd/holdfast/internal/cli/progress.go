package cli

import (
	"fmt"
	"strings"
	"time"

	"holdfast/internal/units"
)

// Progress is a line on a terminal that counts what was done. On anything else
// it prints nothing. One goroutine uses it.
type Progress struct {
	app   *App
	What  string
	On    bool
	Shown time.Time
	begin time.Time
	Now   func() time.Time
}

// Redraw is often enough to look alive and too rare to cost anything.
const Redraw = 100 * time.Millisecond

func (a *App) Progress(what string) *Progress {
	p := &Progress{app: a, What: what, On: a.ErrTTY && !a.Quiet, Now: time.Now}
	p.begin = p.Now()
	return p
}

// Bar shows done and refused of total; total below 1 is unknown.
func (p *Progress) Bar(done, refused, total int) {
	if !p.On || p.Now().Sub(p.Shown) < Redraw {
		return
	}
	rate := float64(done) / max(p.Now().Sub(p.begin).Seconds(), 0.001)
	line := fmt.Sprintf("%s %d", p.What, done)
	if total > 0 {
		const cells = 30
		full := cells * min(done, total) / total
		line = fmt.Sprintf("%s [%s%s] %d/%d", p.What, strings.Repeat("=", full), strings.Repeat(" ", cells-full), done, total)
	}
	if refused > 0 {
		line += fmt.Sprintf(", %d refused", refused)
	}
	p.Show(fmt.Sprintf("%s  %.0f/s", line, rate))
}

// Show replaces the line. The caller has seen that it is on.
func (p *Progress) Show(line string) {
	p.Shown = p.Now()
	fmt.Fprint(p.app.Err, "\r\x1b[K", line)
}

// Clear removes the line.
func (p *Progress) Clear() {
	if p.On && !p.Shown.IsZero() {
		fmt.Fprint(p.app.Err, "\r\x1b[K")
		p.Shown = time.Time{}
	}
}

// Bytes shows a transfer. It is a client.TransferProgress.
func (p *Progress) Bytes(done, total int64) {
	switch {
	case done == 0:
		p.begin = p.Now()
	case !p.On || p.Now().Sub(p.Shown) < Redraw:
	case total <= 0:
		p.Show("hashing " + units.FormatSize(done))
	default:
		const cells = 30
		rate := float64(done) / max(p.Now().Sub(p.begin).Seconds(), 0.001)
		full := strings.Repeat("=", int(cells*min(done, total)/total))
		p.Show(fmt.Sprintf("%s [%-*s] %s/%s  %s/s", p.What, cells, full, units.FormatSize(done), units.FormatSize(total), units.FormatSize(int64(rate))))
	}
}

// Patience is how long a person looks at nothing before he wonders.
const Patience = time.Second
