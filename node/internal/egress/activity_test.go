package egress

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestHowLongAConnectionIsInUse(t *testing.T) {
	sent, tls := (*exchange).sent, (*exchange).usesTLS
	think := func(*exchange) { time.Sleep(5 * time.Second) }
	reply := func(e *exchange) { e.received(500) }
	open := func(e *exchange) { e.setRequest(requestOpen) }
	done := func(e *exchange) { e.setRequest(requestDone) }
	closed := func(e *exchange) { e.end(false) }
	unread := func(e *exchange) { e.end(true) }
	type steps []func(*exchange)
	for name, c := range map[string]struct {
		steps steps
		want  time.Duration
		open  int
	}{
		"never used":                  {steps{}, streamSilence, 1},
		"awaits a response":           {steps{sent}, awaitingSilence, 1},
		"has one":                     {steps{sent, reply}, streamSilence, 1},
		"has only session tickets":    {steps{tls, sent, reply}, unclearSilence, 1},
		"and then the response":       {steps{tls, sent, reply, think, reply}, streamSilence, 1},
		"a forwarded response stalls": {steps{sent, open, reply}, awaitingSilence, 1},
		"it is complete":              {steps{sent, open, reply, done}, deliverySilence, 1},
		"the next request arrives":    {steps{sent, open, reply, done, sent}, awaitingSilence, 1},
		"closed":                      {steps{sent, closed}, deliverySilence, 0},
		"closed with unread data":     {steps{sent, reply, unread, closed}, streamSilence, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var a activity
			e := a.begin()
			for _, step := range c.steps {
				step(e)
			}
			if got := a.connections(); time.Until(got.InUseUntil) != c.want || got.Open != c.open {
				t.Errorf("%s: %d open, and in use for %s; want %d and %s", name, got.Open, time.Until(got.InUseUntil), c.open, c.want)
			}
		})
	}
}

func TestPooledConnectionHasALullBetweenCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var a activity
		pooled := a.begin()
		pooled.usesTLS()
		pooled.sent()
		if got := time.Until(a.connections().LullFrom); got != awaitingSilence {
			t.Errorf("during a call, the lull begins in %s", got)
		}
		pooled.received(smallReplyBytes)
		if got := time.Until(a.connections().LullFrom); got != lullSilence {
			t.Errorf("after the response, the lull begins in %s", got)
		}
		a.begin().sent()
		if got := time.Until(a.connections().LullFrom); got != awaitingSilence {
			t.Errorf("beside another call, the lull begins in %s", got)
		}
	})
}
