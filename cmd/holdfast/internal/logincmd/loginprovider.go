package logincmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/taskio"
)

func providerLogin(ctx context.Context, a *cli.App, cl *client.Client, o loginOptions) (*client.LoginResult, error) {
	list, err := cl.Providers(ctx)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, p := range list.Providers {
		names = append(names, p.Name)
	}
	i := slices.Index(names, o.provider)
	if i < 0 {
		return nil, cli.Usagef("unknown provider %q: the cluster has %q", o.provider, names)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, 10*time.Minute, errors.New("the sign-in was not completed in time: try again"))
	defer cancel()
	ctx = taskio.ThroughRestarts(ctx, a)
	if o.device || len(browserCommand(a)) == 0 && o.port == 0 {
		return deviceLogin(ctx, a, cl, o.provider)
	}
	return browserLogin(ctx, a, cl, list.Providers[i], o.port)
}

// browserCommand returns the command that opens a URL; none on a headless machine.
func browserCommand(a *cli.App) []string {
	env := func(key string) string { v, _ := a.Env(key); return v }
	switch {
	case env("BROWSER") != "":
		return strings.Fields(env("BROWSER"))
	case env("SSH_CONNECTION") != "":
	case runtime.GOOS == "darwin":
		return []string{"open"}
	case runtime.GOOS == "windows":
		return []string{"rundll32", "url.dll,FileProtocolHandler"}
	case env("DISPLAY") != "" || env("WAYLAND_DISPLAY") != "":
		return []string{"xdg-open"}
	}
	return nil
}

// openInBrowser is best effort: print the link too.
func openInBrowser(a *cli.App, link string) {
	if u, err := url.Parse(link); err == nil && (u.Scheme == "https" || u.Scheme == "http") {
		startBrowser(a, link)
	}
}

// startBrowser opens a URL or a file, which other users of the machine can see on its command line.
func startBrowser(a *cli.App, target string) {
	argv := browserCommand(a)
	if len(argv) == 0 {
		return
	}
	if cmd := exec.Command(argv[0], append(argv[1:], target)...); cmd.Start() == nil {
		go func() { _ = cmd.Wait() }()
	}
}

func deviceLogin(ctx context.Context, a *cli.App, cl *client.Client, provider string) (*client.LoginResult, error) {
	flow, err := cl.StartOAuth(ctx, client.OAuthStart{Provider: provider})
	if err != nil {
		return nil, err
	}
	a.Warn("open %s and enter the code %s", cli.Clean(flow.URL), cli.Clean(flow.UserCode))
	for interval := max(flow.Interval, 1); ; {
		select {
		case <-time.After(time.Duration(interval) * time.Second):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		r, err := cl.FinishOAuth(ctx, client.OAuthFinish{Flow: flow.Flow})
		if err != nil || r.Pending == "" {
			return r, err
		}
		if r.Pending == "slow_down" {
			interval += 5 // RFC 8628, section 3.5
		}
	}
}

// browserLogin receives the redirect on loopback (RFC 8252), so the browser need
// not reach or trust the cluster.
func browserLogin(ctx context.Context, a *cli.App, cl *client.Client, p client.Provider, port uint16) (*client.LoginResult, error) {
	listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
	if err != nil {
		return nil, fmt.Errorf("wait for the browser: %w", err)
	}
	defer listener.Close()
	redirect := "http://" + listener.Addr().String() + "/callback"
	if p.Type == "microsoft" { // it allows any port only under this name
		redirect = strings.Replace(redirect, "127.0.0.1", "localhost", 1)
	}
	flow, err := cl.StartOAuth(ctx, client.OAuthStart{Provider: p.Name, RedirectURL: redirect})
	if err != nil {
		return nil, err
	}
	responses := make(chan url.Values, 1)
	server := &http.Server{ReadHeaderTimeout: 10 * time.Second, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("state") != flow.State {
			http.Error(w, "This is not the sign-in that holdfast is waiting for.", http.StatusBadRequest)
			return
		}
		const page = "You can close this tab and return to the terminal.\n"
		w.Header().Set("Content-Length", fmt.Sprint(len(page)))
		fmt.Fprint(w, page)
		_ = http.NewResponseController(w).Flush() // before the server closes
		select {
		case responses <- r.URL.Query():
		default:
		}
	})}
	go func() { _ = server.Serve(listener) }()
	defer server.Close()
	a.Warn("continue in your browser: %s", cli.Clean(flow.URL))
	openInBrowser(a, flow.URL)
	select {
	case q := <-responses:
		if q.Has("error") {
			return nil, cli.Exit(cli.ExitRefused, fmt.Errorf("%s refused the sign-in: %s %s", p.Name, q.Get("error"), q.Get("error_description")))
		}
		return cl.FinishOAuth(ctx, client.OAuthFinish{Flow: flow.Flow, Code: q.Get("code"), State: q.Get("state"), Issuer: q.Get("iss")})
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
