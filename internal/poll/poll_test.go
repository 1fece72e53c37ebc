package poll

import (
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"
)

type failure struct{ text string }

func (*failure) Helper()                             {}
func (f *failure) Fatalf(format string, args ...any) { f.text = fmt.Sprintf(format, args...) }

func TestHowAWaitEnds(t *testing.T) {
	for _, c := range []struct {
		third error
		took  time.Duration
		says  string
	}{
		{nil, 20 * time.Millisecond, ""},
		{Final(io.EOF), 20 * time.Millisecond, "EOF"},
		{io.EOF, time.Minute, "wait for it: context deadline exceeded; last: EOF"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var f failure
			begun, checks := time.Now(), 0
			Succeeds(&f, "it", func() error {
				checks++
				if checks < 3 {
					return io.ErrNoProgress
				}
				return c.third
			})
			if took := time.Since(begun); took != c.took || f.text != c.says || checks > 700 {
				t.Errorf("%v: %q after %v and %d checks", c.third, f.text, took, checks)
			}
		})
	}
}
