// Command netprobe runs the steps in its arguments, each VERB or VERB=ARGUMENT, and prints
// what a program can tell about their outcomes.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
)

// manyConnections is above the default of egress.max_connections.
const manyConnections = 200

func main() {
	var p probe
	for _, step := range os.Args[1:] {
		verb, argument, _ := strings.Cut(step, "=")
		if err := p.run(verb, argument); err != nil {
			fmt.Printf("<%s: %s>", verb, kindOf(err))
		}
	}
}

func kindOf(err error) string {
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return "refused"
	case errors.Is(err, syscall.ECONNRESET):
		return "reset"
	}
	return err.Error()
}

type probe struct{ conn net.Conn }

func (p *probe) run(verb, argument string) (err error) {
	switch verb {
	case "dial":
		p.conn, err = net.Dial("tcp", argument)
	case "tunnel":
		p.conn, err = dialAsTheVariablesSay(argument)
	case "send":
		_, err = io.WriteString(p.conn, argument)
	case "await":
		_, err = io.CopyN(os.Stdout, p.conn, int64(len(argument)))
	case "rest":
		_, err = io.Copy(os.Stdout, p.conn)
	case "discard":
		_, err = io.Copy(io.Discard, p.conn)
	case "half-close":
		err = p.conn.(*net.TCPConn).CloseWrite()
	case "reset":
		err = errors.Join(p.conn.(*net.TCPConn).SetLinger(0), p.conn.Close())
	case "tls":
		err = p.startTLS(argument)
	case "get":
		err = get(http.DefaultClient, argument)
	case "get-without-proxy":
		err = get(&http.Client{Transport: &http.Transport{}}, argument)
	case "pool":
		err = fillPool(argument)
	case "parallel":
		err = fetchInParallel(argument)
	case "records":
		err = printRecords(argument)
	case "no-proxy":
		fmt.Print(slices.Contains(strings.Split(os.Getenv("NO_PROXY"), ","), argument))
	default:
		err = errors.New("unknown verb")
	}
	return err
}

func dialAsTheVariablesSay(address string) (net.Conn, error) {
	proxy, found := strings.CutPrefix(os.Getenv("HTTPS_PROXY"), "http://")
	if !found {
		return net.Dial("tcp", address)
	}
	conn, err := net.Dial("tcp", proxy)
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(conn, "CONNECT %s HTTP/1.1\r\nHost: %[1]s\r\n\r\n", address)
	_, err = io.CopyN(io.Discard, conn, int64(len("HTTP/1.1 200 Connection established\r\n\r\n")))
	return conn, err
}

// startTLS trusts what Node would add to its roots. Without a name, it verifies nothing.
func (p *probe) startTLS(serverName string) error {
	text, err := os.ReadFile(os.Getenv("NODE_EXTRA_CA_CERTS"))
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(text)
	conn := tls.Client(p.conn, &tls.Config{ServerName: serverName, RootCAs: roots, InsecureSkipVerify: serverName == ""})
	p.conn = conn
	return conn.Handshake()
}

func get(client *http.Client, url string) error {
	resp, err := client.Get(url)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}

// fillPool closes none of the connections that the server has closed.
func fillPool(address string) error {
	var pool []net.Conn
	for range manyConnections {
		conn, err := fetch(address)
		if err != nil {
			return err
		}
		pool = append(pool, conn)
	}
	fmt.Print(len(pool))
	return nil
}

func fetchInParallel(address string) error {
	var fetched atomic.Int32
	var all sync.WaitGroup
	errs := make([]error, manyConnections)
	for i := range errs {
		all.Go(func() {
			conn, err := fetch(address)
			if err != nil {
				errs[i] = err
				return
			}
			conn.Close()
			fetched.Add(1)
		})
	}
	all.Wait()
	fmt.Print(fetched.Load())
	return errors.Join(errs...)
}

func fetch(address string) (net.Conn, error) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(conn)
	if err == nil && len(text) == 0 {
		err = io.ErrUnexpectedEOF
	}
	return conn, err
}

func printRecords(host string) error {
	_, servers, err := net.LookupSRV("mongodb", "tcp", host)
	if err != nil {
		return err
	}
	texts, err := net.LookupTXT(host)
	fmt.Printf("%s:%d %s", servers[0].Target, servers[0].Port, texts)
	return err
}
