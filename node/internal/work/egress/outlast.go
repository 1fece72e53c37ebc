package egress

import (
	"context"
	"net/http"
	"net/http/httptrace"
	"sync"
	"time"

	"holdfast/node/internal/lib/outbound"
)

const (
	// halfCloseTimeout bounds a request whose sender may have gone: a close looks the same.
	halfCloseTimeout = time.Minute
	// flushDelay lets a Transport empty its buffer, which it does after it has reported a request as written.
	flushDelay = 100 * time.Millisecond
)

// outlastSender returns the context for forwarding a request of HTTP/1. net/http ends its own at the first EOF,
// but a program may close as soon as it has written, and one such as nc half-closes and then waits for the response.
func (p *proxy) outlastSender(r *http.Request, conn *ownedConn, target outbound.Pattern) (_ context.Context, done func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context()))
	stopWithProxy := context.AfterFunc(p.ctx, cancel)
	sender, host := conn.ticket.sender, target.String()
	_, tunnelled := layerOf[*tunnelConn](r)
	sender.setRequest(host, tunnelled) // otherwise the program cannot take its host to be up

	var order sync.Mutex // a trace may be called after the request has ended
	record := func(change func()) {
		order.Lock()
		defer order.Unlock()
		if ctx.Err() == nil {
			change()
		}
	}
	written, markWritten := context.WithCancel(ctx)
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(info httptrace.GotConnInfo) {
			record(func() {
				sender.leadsTo(info.Conn)
				sender.setRequest(host, true)
			})
		},
		WroteRequest: func(httptrace.WroteRequestInfo) {
			record(func() { sender.setRequest(host, false) })
			time.AfterFunc(flushDelay, markWritten)
		},
	})
	stop := context.AfterFunc(r.Context(), func() {
		defer cancel()
		defer sender.markSent()
		if !isConnected(conn) {
			return
		}
		<-written.Done()
		p.flush(conn)
		if tunnelled && r.TLS == nil {
			sender.markSent()
			select {
			case <-time.After(halfCloseTimeout):
			case <-ctx.Done():
			}
		}
	})
	return traced, func() {
		stop()
		stopWithProxy()
		cancel()
		order.Lock()
		defer order.Unlock()
		sender.setRequest(host, false)
	}
}
