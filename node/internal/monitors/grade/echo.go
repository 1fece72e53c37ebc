package grade

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"time"

	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/lib/outbound"
	"holdfast/transport/pki"
)

const (
	echoHost     = "holdfast-grade.invalid"
	echoVariable = "HOLDFAST_GRADE_LISTENER"
	echoTimeout  = 20 * time.Second
)

// Hook gives the grade's probes a listener.
var Hook attempt.Hook = attachEcho

// attachEcho replaces the outside world for the grade's tasks. Whatever the egress
// proxy lets through ends at a listener that lives as long as the attempt.
func attachEcho(_ context.Context, a *attempt.Attempt) error {
	if !Reserved(a.Spec.Shape.Namespace) {
		return nil
	}
	return catch(func() {
		cert, caPEM := foreignCertificate(a.Host.ClusterID)
		url, stop, err := serve(func(w http.ResponseWriter, r *http.Request) { echo(w, r, cert) })
		try(err)
		a.Defer(stop)
		a.SetEnv(echoVariable, url)
		caFile := must(os.CreateTemp(a.Host.DataDir, "grade-ca-"))
		defer os.Remove(caFile.Name())
		defer caFile.Close()
		must(caFile.Write(caPEM))
		a.Host = a.Host.WithOutbound(must(outbound.New(outbound.Config{Proxy: url, ProxyResolves: true, CAFile: caFile.Name()})))
	})
}

// echo accepts a CONNECT and plays the HTTPS server behind it. It returns the
// Authorization header with its digest, which shows what arrived despite redaction.
func echo(w http.ResponseWriter, r *http.Request, cert *tls.Certificate) {
	if r.Method != http.MethodConnect {
		return
	}
	raw, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	conn := tls.Server(raw, &tls.Config{Certificates: []tls.Certificate{*cert}})
	defer conn.Close()
	_ = raw.SetDeadline(time.Now().Add(echoTimeout))
	fmt.Fprint(raw, "HTTP/1.1 200 OK\r\n\r\n")
	if r, err = http.ReadRequest(bufio.NewReader(io.LimitReader(conn, 64<<10))); err == nil {
		value := r.Header.Get("Authorization")
		fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\nEcho: %s\r\n\r\n%[1]s\n%s\n", value, digest(value))
	}
}

// serve starts an HTTP server on loopback.
func serve(handler http.HandlerFunc) (url string, stop func(), err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, err
	}
	server, done := &http.Server{Handler: http.MaxBytesHandler(handler, 64<<10), ReadTimeout: echoTimeout}, make(chan error)
	go func() { done <- server.Serve(l) }()
	return "http://" + l.Addr().String(), func() { server.Close(); <-done }, nil
}

// foreignCertificate returns a node certificate whose only flaw is its throwaway CA.
func foreignCertificate(clusterID string) (_ *tls.Certificate, caPEM []byte) {
	now := time.Now()
	ca, key := must(pki.NewCA(clusterID, now, 2*time.Hour)), must(pki.NewKey())
	leaf := must(ca.SignNode(must(pki.NewCSR(key)), pki.SignRequest{ClusterID: clusterID, Now: now, TTL: time.Hour, DNSNames: []string{echoHost}}))
	return must(pki.TLSCertificate(leaf, key, ca.Cert())), ca.CertPEM()
}
