package enrol

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"holdfast/internal/poll"
	"holdfast/node/internal/framework/audit"
	"holdfast/node/internal/framework/auth"
	"holdfast/transport"
	"holdfast/transport/pki"
)

// Who tries tokens makes no more than a few records, whatever he sends, and keeps
// nobody with a good one out. guards P8, P10
func TestBadJoinsAreLimited(t *testing.T) {
	dir := t.TempDir()
	log, err := audit.Open(audit.Config{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	now := time.Unix(1000, 0)
	n := &Admitter{Log: hclog.NewNullLogger(), Audit: log, Auth: auth.New(auth.Config{
		Lookup:   func(string) (auth.Token, bool) { return auth.Token{}, false },
		StateNow: func() int64 { return 0 }, Now: func() time.Time { return now },
	})}
	long := strings.Repeat("\x01", 4<<10)
	codes := map[string]int{}
	for i := range 100 {
		q := &joinRequest{TokenID: long, Secret: long}
		if i%2 == 0 {
			q.Secret = auth.FormatToken("aaaaaaaaaa", auth.Secret{byte(i)})
		}
		codes[n.answerJoin(t.Context(), q, fmt.Sprintf("10.0.0.1:%d", i+1)).Code]++
	}
	if codes["token_bad"] == 0 || codes["token_bad"]+codes["rate_limited"] != 100 {
		t.Errorf("answers: %v", codes)
	}
	now = now.Add(time.Second)
	if a := n.answerJoin(t.Context(), &joinRequest{}, "10.0.0.1:1"); a.Code != "token_bad" {
		t.Errorf("a second later: %+v", a)
	}
	if err := log.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	records := 0
	if _, err := audit.Check(dir, nil, func(r *audit.Record) error {
		if records++; r.Principal != "join-token:" && r.Principal != "join-token:aaaaaaaaaa" {
			t.Errorf("a record of %q", r.Principal)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if records == 0 || records > 25 {
		t.Errorf("%d records", records)
	}
}

// The audit's promise holds for who joins, too. guards P8
func TestNoJoinWithoutAudit(t *testing.T) {
	n := startServer(t, initServer(t))
	id, token := n.newJoinToken(t, n.addr)
	q := requestToJoin(t, token)
	succeeds(t, n.Audit.Close(t.Context()))
	answer := n.answerJoin(t.Context(), q, "10.0.0.1:1")
	if answer.Code != "unavailable" || answer.Cert != nil || !strings.Contains(answer.Problem, "audit log") {
		t.Errorf("answered %q: %s", answer.Code, answer.Problem)
	}
	if v, _ := n.state.TokenByID(id); v.Uses != 1 || v.Used != 0 {
		t.Errorf("the token has %d uses, %d are spent", v.Uses, v.Used)
	}
}

func requestToJoin(t *testing.T, token string) *joinRequest {
	t.Helper()
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	csr, err := pki.NewCSR(key)
	if err != nil {
		t.Fatal(err)
	}
	j, err := auth.ParseJoinToken(token)
	if err != nil {
		t.Fatal(err)
	}
	return &joinRequest{TokenID: j.ID, Secret: auth.FormatToken(j.ID, j.Secret), CSR: csr}
}

// A stranger's frame is read only if it is as short as a request to join.
// guards P10
func TestLongJoinRequestIsNotRead(t *testing.T) {
	n := startServer(t, initServer(t))
	mux, err := transport.Listen(transport.Config{Addr: ":0", Logger: hclog.NewNullLogger()})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = mux.Close() }()
	ask := func(name string) error {
		_, err := askOne(context.WithoutCancel(t.Context()), mux, n.addr, pki.Pin(n.Issuer.Identity.CA), joinRequest{Names: []string{name}})
		return err
	}
	var refused *JoinError
	poll.Succeeds(t, "the answer to a short one", func() error { // a busy node misses a handshake
		if err := ask("short"); !errors.As(err, &refused) {
			return fmt.Errorf("%v", err)
		}
		return nil
	})
	if err := ask(strings.Repeat("a", 1<<20)); err == nil || errors.As(err, &refused) {
		t.Errorf("1 MiB: %v", err)
	}
}
