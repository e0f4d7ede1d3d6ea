// Package ui is the command that opens the web console through a proxy on loopback.
//
// Invariants:
//
//   - The browser never gets the user's token. It exchanges a one-time code for a secret that only this process accepts.
//   - Without that secret the proxy serves only the files of the console and the manual, also if access control is off.
//   - It answers only requests to a loopback name, from no other origin and, on Linux, from no other user.
package ui

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/url"
	"os"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// UI is "ui".
var UI = &base.Command{
	Name: "ui", Synopsis: "Open the web console", Args: "[APP|JOB|NODE|ALLOCATION]", MaxArgs: 1,
	Long: `Opens the console in your browser, already logged in, and stays until Ctrl-C. ` +
		`The browser talks to a port on 127.0.0.1, and the command passes its requests on to the agent with your token and certificates. ` +
		`So there is no certificate warning, and the browser never sees your token. Choose the browser with $BROWSER.
The address that the command prints logs in once, within ten minutes. Press Enter for a new one.
To use it on a server, forward the port: ssh -t -L 4747:127.0.0.1:4747 SERVER steppe ui -show-url -port 4747`,
	Example: "steppe ui\nsteppe ui web\nsteppe ui -show-url -port 4747",
	New:     func() base.Runner { return &ui{} },
}

// headerTimeout is how long a client may take to send its request headers before it is disconnected.
const headerTimeout = 10 * time.Second

type ui struct {
	showURL bool
	port    int
}

func (u *ui) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&u.showURL, "show-url", false, "Print the address, but open no browser.")
	fs.IntVar(&u.port, "port", 0, "The `port` on 127.0.0.1. Default: any free one.")
}

func (u *ui) Run(ctx context.Context, o *base.IO, args []string) error {
	if u.port < 0 || u.port > model.MaxPort {
		return model.Errorf(model.CodeInvalid, "-port %d is no port: write a number up to %d", u.port, model.MaxPort)
	}
	o.AwaitAgent(ctx)
	if err := checkAccess(ctx, o.Client); err != nil {
		return err
	}
	page, err := pageOf(ctx, o, args)
	if err != nil {
		return err
	}
	p, err := newProxy(o.Client.Config())
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp4", fmt.Sprint("127.0.0.1:", u.port))
	if err != nil {
		return fmt.Errorf("%w: choose another -port, or leave it out", err)
	}
	srv := p.server(ctx, l.Addr())
	failed := make(chan error, 1)
	go func() { failed <- srv.Serve(l) }()
	newAddress := func() string { return fmt.Sprintf("http://%s%s?ott=%s", l.Addr(), page, p.newCode()) }
	address := newAddress()
	o.Say("The console of %s is at this address, which logs in once. Enter prints a new one, and Ctrl-C ends.", base.Clean(o.Client.Config().Address))
	o.Print("%s", address)
	if !u.showURL && os.Getenv("SUDO_UID") == "" { // a browser must not run as root
		base.OpenBrowser(address)
	}
	for enter := lines(ctx, o.In); ; {
		select {
		case <-enter:
			o.Print("%s", newAddress())
		case err := <-failed:
			return err
		case <-ctx.Done():
			_ = srv.Close() // Close, not Shutdown, because streams never end by themselves
			<-failed
			return nil
		}
	}
}

// server returns the HTTP server for a listener at addr. Its requests end with ctx.
func (p *proxy) server(ctx context.Context, addr net.Addr) *http.Server {
	admits := peerCheck(addr)
	return &http.Server{
		Handler: p, ReadHeaderTimeout: headerTimeout,
		ErrorLog:    log.New(io.Discard, "", 0), // the browser is told of failures
		BaseContext: func(net.Listener) context.Context { return ctx },
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, peerKey{}, admits(c))
		},
	}
}

// checkAccess returns an error if the console would be unable to show anything, so that the user sees the problem at the terminal.
func checkAccess(ctx context.Context, client *api.Client) error {
	p, err := client.ACL().Permissions(ctx, "", nil)
	switch {
	case model.CodeOf(err) == model.CodeNotFound:
		return model.Errorf(model.CodeNotFound, "%s has no console: name the HTTP address of an agent of this version with -address", client.Config().Address)
	case err != nil:
		return err
	case p.Anonymous && !p.Management && len(p.Namespaces)+len(p.Node) == 0:
		return model.Errorf(model.CodeDenied, "the cluster needs a token, and you have none: run steppe login, or set STEPPE_TOKEN")
	}
	return nil
}

// pageOf returns the console's path for the app, job, node or allocation in args.
func pageOf(ctx context.Context, o *base.IO, args []string) (string, error) {
	if len(args) == 0 {
		return "/ui/", nil
	}
	absent := func(err error) bool {
		return model.CodeOf(err) == model.CodeNotFound || model.CodeOf(err) == model.CodeDenied
	}
	// Any error shows again below, unless it only means that there is no such app.
	if app, _, err := o.Client.Apps().Status(ctx, args[0], nil); err == nil && app.Name == args[0] {
		return "/ui/apps/" + url.PathEscape(app.Name) + "@" + url.PathEscape(app.Namespace), nil
	}
	job, err := o.Job(ctx, args[0])
	if err == nil {
		return "/ui/jobs/" + url.PathEscape(job.ID) + "@" + url.PathEscape(job.Namespace), nil
	}
	if !absent(err) {
		return "", err
	}
	node, err := o.Node(ctx, args[0])
	if err == nil {
		return "/ui/clients/" + url.PathEscape(node.ID), nil
	}
	if !absent(err) {
		return "", err
	}
	alloc, err := o.Alloc(ctx, args[0])
	if err == nil {
		return "/ui/allocations/" + url.PathEscape(alloc.ID), nil
	}
	if !absent(err) {
		return "", err
	}
	return "", model.Errorf(model.CodeNotFound, "no app, job, node or allocation that you may see is called %q", args[0])
}

// lines signals each line of the input. Its goroutine may stay blocked in a read until the process ends.
func lines(ctx context.Context, in io.Reader) <-chan struct{} {
	allowBackground()
	out := make(chan struct{})
	go func() {
		for scanner := bufio.NewScanner(in); scanner.Scan(); {
			select {
			case out <- struct{}{}:
			case <-ctx.Done():
				return
			}
		}
	}()
	return out
}
