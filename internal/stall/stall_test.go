package stall

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// slowLink takes a second for each piece.
type slowLink struct{}

func (slowLink) Write(p []byte) (int, error) {
	time.Sleep(time.Duration(len(p)) * time.Second / pieceBytes)
	return len(p), nil
}

func (l slowLink) Read(p []byte) (int, error) { return l.Write(p[:min(len(p), pieceBytes)]) }

func TestOnlyWorkThatStopsIsEnded(t *testing.T) {
	const timeout = 5 * time.Second
	data := make([]byte, 100*pieceBytes)
	for name, work := range map[string]func(context.Context){
		"a slow write": func(ctx context.Context) { _, _ = Writer(ctx, slowLink{}).Write(data) },
		"a slow read":  func(ctx context.Context) { _, _ = io.ReadFull(Reader(ctx, slowLink{}), data) },
		"overlapping waits": func(ctx context.Context) {
			first := Pause(ctx)
			defer Pause(ctx)()
			first()
			time.Sleep(time.Hour)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				outer, stopOuter := Watch(t.Context(), timeout)
				defer stopOuter()
				inner, stopInner := Watch(outer, timeout)
				work(inner)
				if inner.Err() != nil {
					t.Fatal(context.Cause(inner))
				}
				stopInner()
				if err := Explain(inner, io.EOF); err != io.EOF {
					t.Errorf("the error of work that had not stalled became %v", err)
				}
				stopped := time.Now()
				<-outer.Done()
				if err := Explain(outer, outer.Err()); !errors.Is(err, ErrStalled) || time.Since(stopped) != timeout {
					t.Errorf("got %v after %v", err, time.Since(stopped))
				}
			})
		})
	}
}

// fadingLink is fast for its first pieces, and then a slowLink.
type fadingLink struct {
	fast  int
	sizes []int
}

func (l *fadingLink) Write(p []byte) (int, error) {
	l.sizes = append(l.sizes, len(p)/pieceBytes)
	if len(l.sizes) <= l.fast {
		return len(p), nil
	}
	return slowLink{}.Write(p)
}

func TestPiecesAreLargeOnlyWhileTheLinkIsFast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := &fadingLink{fast: 4}
		n, err := Writer(t.Context(), link).Write(make([]byte, 25*pieceBytes))
		if want := []int{1, 2, 4, 8, 8, 1, 1}; n != 25*pieceBytes || err != nil || !slices.Equal(link.sizes, want) {
			t.Errorf("wrote pieces of %v, want %v: %v", link.sizes, want, err)
		}
	})
}
