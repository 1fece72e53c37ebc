package client_test

import (
	"crypto/tls"
	"testing"

	"holdfast/client"
	"holdfast/internal/clienttest"
)

func TestKeyExchangeIsPostQuantumWithoutARetry(t *testing.T) {
	s, err := clienttest.Start(1)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	config, err := client.TLSConfig(s.CA.Pin(), nil)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := tls.Dial("tcp", s.Addrs()[0], config)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if state := conn.ConnectionState(); state.CurveID != tls.X25519MLKEM768 || state.HelloRetryRequest {
		t.Errorf("got %s, after a retry: %t", state.CurveID, state.HelloRetryRequest)
	}
}
