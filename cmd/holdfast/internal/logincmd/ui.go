package logincmd

import (
	"context"
	"fmt"
	"html"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/uiproxy"
)

func UiCmd(a *cli.App) *cobra.Command {
	var port uint16
	var noBrowser bool
	c := &cobra.Command{
		Use: "ui", Short: "Open the dashboard, signed in", Args: cli.ExactArgs(0),
		Long: `Serve the cluster's dashboard on 127.0.0.1 and open it in a browser. It uses the
current profile's credential and fails over between its addresses. Each printed
link signs in one browser. Ctrl-C ends their access.`,
		Example: "  holdfast ui\n  holdfast ui --profile production --port 8400 --no-browser",
		RunE: func(c *cobra.Command, _ []string) error {
			return a.With(func(cl *client.Client) error { return serveUI(c.Context(), a, cl, port, !noBrowser) })
		},
	}
	c.Flags().Uint16Var(&port, "port", 0, "local `port` (default: any free one)")
	c.Flags().BoolVar(&noBrowser, "no-browser", false, "only print the link")
	return c
}

func serveUI(ctx context.Context, a *cli.App, cl *client.Client, port uint16, open bool) error {
	me, err := cl.WhoAmI(ctx)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return fmt.Errorf("%w: choose another --port", err)
	}
	defer listener.Close()
	proxy := uiproxy.New(cl, listener.Addr().String(), func(next string) { a.Note("a browser has signed in; for another one, open %s", next) })
	link := proxy.Link()
	err = a.Emit(map[string]string{"url": link, "principal": me.Principal}, func() {
		a.Say("The dashboard is ready, signed in as %s:\n\n  %s\n\nCtrl-C stops it.", cli.Clean(me.Principal), link)
	})
	if err != nil {
		return err
	}
	if open && len(browserCommand(a)) > 0 {
		remove, err := openPrivately(a, link)
		if err != nil {
			a.Warn("open the link yourself: %v", err)
		} else {
			defer remove()
		}
	}
	server := &http.Server{Handler: proxy, ReadHeaderTimeout: 5 * time.Second, IdleTimeout: time.Minute}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.Serve(listener); ctx.Err() == nil {
		return err
	}
	return nil
}

// openPrivately has the browser open a file that only this user can read, and that leads to the link.
func openPrivately(a *cli.App, link string) (remove func(), _ error) {
	dir, err := os.MkdirTemp("", "holdfast-ui-")
	if err != nil {
		return nil, err
	}
	remove = func() { _ = os.RemoveAll(dir) } // its link no longer works
	const page = `<!doctype html><title>holdfast</title><meta http-equiv="refresh" content="0;url=%s"><a href="%[1]s">Open the dashboard</a>`
	file := filepath.Join(dir, "sign-in.html")
	if err := cli.WritePrivate(file, fmt.Appendf(nil, page, html.EscapeString(link))); err != nil {
		remove()
		return nil, err
	}
	startBrowser(a, file)
	return remove, nil
}
