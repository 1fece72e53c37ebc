package links

import (
	"context"
	"errors"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/lib/share"
)

const (
	// dialTimeout is how long a connection waits for its target to start, or to be reachable.
	// Linux gives up a connect after 127 seconds.
	dialTimeout = 90 * time.Second
	// maxWakes keeps one connection from restarting a workspace that fails again and again.
	maxWakes = 2
	// explainTimeout is how long a reset waits for a server to say why.
	explainTimeout = time.Second
)

var dialPace = poll.Pace{Min: 20 * time.Millisecond, Max: time.Second}

// RefusedError is the only error of Dial.
type RefusedError struct {
	Reason string // one of client's reasons for a denial
}

func (e *RefusedError) Error() string { return e.Reason }

// mayPass reports whether a try that a node refused should be repeated with a new verdict.
func mayPass(reason string) bool {
	return reason != client.DeniedServicePort && reason != client.DeniedNodeBusy
}

// Dial connects an attempt to one of its services. ctx bounds only the dialing. onCut is
// called if the connection later ends for a reason other than its programs.
func (s *Service) Dial(ctx context.Context, a *attempt.Attempt, service fsm.Service, onCut func(reason string)) (*Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	u := use{a.Ref(), service.Name, service.Port}
	g, release := s.grants.hold(grantKey{use: u}, askerFor(a, u))
	d := dialer{Service: s, attempt: a, use: u, grant: g, namespace: fsm.NamespaceName(a.Spec.Shape.Namespace), onCut: onCut, release: release}
	conn, reason := d.dial(ctx)
	if conn == nil {
		release()
		return nil, &RefusedError{reason}
	}
	return conn, nil
}

// dialer is one call of Dial.
type dialer struct {
	*Service
	attempt   *attempt.Attempt
	use       use
	grant     *grant
	namespace string
	onCut     func(reason string)
	release   func()
	wakes     int
}

// dial returns a connection, or the reason why there is none.
func (d *dialer) dial(ctx context.Context) (*Conn, string) {
	began, reason := time.Now(), client.DeniedServiceUnreachable
	v, err := d.grant.verdict(ctx)
	for {
		if err == nil {
			conn, refusal, final := d.try(ctx, v)
			if conn != nil || final {
				return conn, refusal
			}
			if ctx.Err() == nil { // an interrupted try says nothing new
				reason = refusal
			}
		}
		failedAt := time.Now()
		if err := dialPace.Sleep(ctx, failedAt.Sub(began)); err != nil {
			return nil, reason
		}
		v, err = d.grant.verdictSince(ctx, failedAt)
	}
}

// try acts on one verdict.
func (d *dialer) try(ctx context.Context, v verdict) (conn *Conn, refusal string, final bool) {
	if v.Stopped {
		mayStart := d.wake(ctx)
		return nil, v.Refusal, !mayStart
	}
	if v.Refusal != "" {
		return nil, v.Refusal, !v.Pending
	}
	conn, refusal = d.connect(ctx, v)
	if conn == nil {
		return nil, refusal, !mayPass(refusal)
	}
	conn.onCut = d.onCut
	// The target's node may be the first to learn that the grant has ended.
	conn.onReset = d.explainReset
	conn.onClose = func() {
		d.grant.forget(conn)
		d.release()
	}
	covered := d.grant.track(conn, v.Ends)
	if !covered {
		conn.stream.Close()
		return nil, client.DeniedServiceEnded, false
	}
	return conn, "", true
}

// explainReset renews the verdict, which cuts the connection with its reason if that has changed.
func (d *dialer) explainReset() {
	ctx, cancel := context.WithTimeout(d.work.Context(), explainTimeout)
	defer cancel()
	_, _ = d.grant.verdictSince(ctx, time.Now().Add(-refusalLasts)) // the program gets its reset either way
}

// wake reports whether the target may still start.
func (d *dialer) wake(ctx context.Context) bool {
	if d.wakes == maxWakes {
		return false
	}
	d.wakes++
	if _, err := askWake.Try(ctx, d.attempt, 0, d.use); err != nil && ctx.Err() == nil {
		d.host.Log.Warn("could not start the workspace that a task uses as a service", "task", d.use.User.Task, "service", d.use.Name, "error", err)
	}
	return true
}

// connect reaches the target of a verdict.
func (d *dialer) connect(ctx context.Context, v verdict) (*Conn, string) {
	request := opening{Use: d.use, Target: v.Ends.Target}
	if v.Ends.TargetNode == d.host.NodeID {
		port, refusal := d.admit(ctx, d.host.NodeID, request)
		if port == nil {
			return nil, refusal
		}
		return d.newConn(port, d.namespace), ""
	}
	to := destination{node: v.Ends.TargetNode, addr: v.Addr, namespace: d.namespace, relay: relayRequest{Use: d.use, Ends: v.Ends}}
	l, err := d.openLink(ctx, to)
	if err != nil {
		return nil, d.reasonFor(err)
	}
	response, err := requestOpening(ctx, l, request)
	if err != nil {
		response.Refusal = d.reasonFor(err)
	}
	if response.Refusal != "" {
		l.Close()
		return nil, response.Refusal
	}
	conn := d.newConn(l, d.namespace)
	conn.Relayed = l.isRelayed()
	if response.Number != 0 {
		request.ReceiptFor = response.Number
		conn.askReceipt = d.receiptAsker(to, request)
	}
	return conn, ""
}

func (d *dialer) reasonFor(err error) string {
	if _, full := errors.AsType[*share.FullError](err); full {
		return client.DeniedNodeBusy
	}
	d.host.Log.Debug("no link to the node of a service", "task", d.use.User.Task, "service", d.use.Name, "error", err)
	return client.DeniedServiceUnreachable
}

// requestOpening asks the other end of a new link to take it.
func requestOpening(ctx context.Context, l *link, request opening) (reply, error) {
	stop := context.AfterFunc(ctx, func() { l.Close() })
	var response reply
	err := rpc.WriteFrame(l, request)
	if err == nil {
		err = rpc.ReadFrameUpTo(l, maxFrameBytes, &response)
	}
	inTime := stop()
	if !inTime {
		return reply{}, ctx.Err()
	}
	if response.Refusal != "" && !slices.Contains(nodeRefusals, response.Refusal) {
		return reply{Refusal: client.DeniedServiceUnreachable}, nil // another node's words must not reach a result
	}
	return response, err
}

// nodeRefusals are the reasons that a target's node gives.
var nodeRefusals = []string{client.DeniedServicePort, client.DeniedServiceNotStarted, client.DeniedServiceUnreachable, client.DeniedNodeBusy}
