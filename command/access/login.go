package access

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/acl"
)

// browserTime is how long to wait for a browser login. It matches the servers' limit.
const browserTime = 10 * time.Minute

var login = &base.Command{
	Name: "login", Synopsis: "Log in with a token, or through an auth method",
	Long: "With -with-token or -token, the command checks a token that you have, and saves it.\n" +
		"For an OIDC auth method, the command opens a browser, which you can choose with $BROWSER. For a JWT method, give the JWT with -login-token. " +
		"The token is printed, and saved too.\nA token is saved in the context that is in use, or else for the address, and is sent to no other address.",
	Example: "steppe login\nsteppe login -with-token\nsteppe login -method ci -login-token @job.jwt",
	New:     newRunner(logIn),
}

type loginOptions struct{ method, jwt, callback string }

func logIn(fs *flag.FlagSet) action {
	var l loginOptions
	data := dataFlags(fs)
	withToken := fs.Bool("with-token", false, "Read a token's secret from standard input, or ask for it on a terminal.")
	fs.StringVar(&l.method, "method", "", "The auth method's `name`. Default: the default method, or the only one.")
	fs.StringVar(&l.jwt, "login-token", "", "The `JWT`; better @FILE or - for standard input, because other users can read arguments.")
	fs.StringVar(&l.callback, "oidc-callback-addr", "localhost:4649", "The `address` that the browser comes back to.")
	return func(ctx context.Context, o *base.IO, _ []string) error {
		switch byMethod := l.method != "" || l.jwt != ""; {
		case *withToken && (byMethod || base.Given(fs, "token")):
			return errors.New("-with-token excludes -token, -method and -login-token")
		case *withToken:
			return logInWith(ctx, o, "-", data)
		case base.Given(fs, "token") && !byMethod:
			return logInWith(ctx, o, fs.Lookup("token").Value.String(), data)
		}
		t, err := l.token(ctx, o)
		if err != nil {
			return err
		}
		if err := keep(ctx, o, t.SecretID); err != nil {
			o.Say("Logged in. %v; to use the new token, set STEPPE_TOKEN to its secret", err)
		}
		return tokens.show(o, data, t)
	}
}

func (l *loginOptions) token(ctx context.Context, o *base.IO) (*acl.Token, error) {
	c := o.Client
	m, err := l.choose(ctx, c.ACL())
	switch {
	case err != nil:
		return nil, err
	case m.Type == acl.MethodOIDC && l.jwt != "":
		return nil, fmt.Errorf("auth method %s uses a browser: leave out -login-token, or name a JWT method with -method", m.Name)
	case m.Type == acl.MethodOIDC:
		return l.browse(ctx, o, c.ACL(), m.Name)
	case l.jwt == "":
		return nil, fmt.Errorf("auth method %s needs a JWT: -login-token @FILE, or - for standard input", m.Name)
	}
	jwt, err := readOption(o, l.jwt)
	if err != nil {
		return nil, err
	}
	return c.ACL().Login(ctx, m.Name, jwt)
}

func (l *loginOptions) choose(ctx context.Context, a api.ACL) (*acl.AuthMethod, error) {
	all, _, err := a.AuthMethods().List(ctx, nil)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, m := range all {
		if m.Name == l.method || l.method == "" && (m.Default || len(all) == 1) {
			return m, nil
		}
		names = append(names, m.Name)
	}
	if len(all) == 0 {
		return nil, errors.New("the cluster has no auth method: log in with -with-token, or have an operator add one with steppe acl auth-method create")
	}
	return nil, fmt.Errorf("-method must be one of: %s", strings.Join(names, ", "))
}

func (l *loginOptions) browse(ctx context.Context, o *base.IO, a api.ACL, method string) (*acl.Token, error) {
	ln, err := net.Listen("tcp", l.callback)
	if err != nil {
		return nil, fmt.Errorf("%w; a server uses port 4649 itself: name another of the method's AllowedRedirectURIs with -oidc-callback-addr", err)
	}
	defer ln.Close()
	req := acl.Login{AuthMethodName: method, RedirectURI: "http://" + l.callback + "/oidc/callback", ClientNonce: rand.Text()}
	address, err := a.AuthURL(ctx, req)
	if err != nil {
		return nil, err
	}
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" {
		return nil, fmt.Errorf("the issuer's login page %q is not a web address", address)
	}
	o.Say("Log in with your browser at:\n\n  %s\n", base.Clean(address))
	base.OpenBrowser(address)
	req.State = u.Query().Get("state")
	answer, err := awaitCallback(ctx, ln, req.State)
	if err != nil {
		return nil, err
	}
	if answer.Has("error") {
		return nil, fmt.Errorf("the issuer refused the login: %s %s", answer.Get("error"), answer.Get("error_description"))
	}
	req.Code, req.Iss = answer.Get("code"), answer.Get("iss")
	return a.CompleteAuth(ctx, req)
}

// awaitCallback waits for the browser's redirect, and returns the parameters of the first request that carries this login's OAuth state.
func awaitCallback(ctx context.Context, ln net.Listener, state string) (url.Values, error) {
	got, ended := make(chan url.Values, 1), make(chan struct{})
	srv := &http.Server{ReadHeaderTimeout: 10 * time.Second, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if subtle.ConstantTimeCompare([]byte(r.FormValue("state")), []byte(state)) != 1 {
			http.Error(w, "This is not the login that steppe login waits for.", http.StatusBadRequest)
			return
		}
		fmt.Fprintln(w, "You can close this page. Your terminal shows the result of the login.")
		select {
		case got <- r.Form:
		default:
		}
	})}
	go func() { defer close(ended); _ = srv.Serve(ln) }()
	defer func() {
		soon, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_ = srv.Shutdown(soon) // may time out, because browsers keep spare connections open
		<-ended
	}()
	select {
	case answer := <-got:
		return answer, nil
	case <-time.After(browserTime):
		return nil, fmt.Errorf("the browser did not come back within %s", browserTime)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
