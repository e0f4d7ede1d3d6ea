package kubeapi

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	utilnet "k8s.io/apimachinery/pkg/util/net"

	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/agent/kubeapi/webhook"
	"github.com/steppe-project/steppe/agent/rpc/allocport"
	"github.com/steppe-project/steppe/agent/rpc/msg"
)

// backend chooses a ready pod behind a port of a Service.
func (f *Front) backend(namespace, service, port string) (string, error) {
	addresses, err := view.Config{}.At(f.cfg.Store.Snapshot()).Backends(view.Name{Namespace: namespace, Name: service}, port)
	if err != nil {
		return "", err
	}
	return addresses[rand.IntN(len(addresses))], nil
}

// dial connects to ALLOCATION:PORT through the pod's node.
func (f *Front) dial(ctx context.Context, _, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, catchUpPatience)
	defer cancel()
	start := new(msg.ForwardStart)
	start.AllocID, start.Port, _ = strings.Cut(address, ":")
	return allocport.Dial(ctx, f.cfg.Servers, start)
}

// verb returns the request's verb, as roles name it.
func (q *request) verb() string {
	switch reads := q.r.Method == http.MethodGet || q.r.Method == http.MethodHead; {
	case reads && q.name != "":
		return "get"
	case reads && q.flag("watch"):
		return "watch"
	case reads:
		return "list"
	}
	return cmp.Or(map[string]string{http.MethodPost: "create", http.MethodPut: "update"}[q.r.Method], strings.ToLower(q.r.Method))
}

// proxy passes a request for [SCHEME:]NAME[:PORT]/proxy/PATH on to a pod, or to a pod of a Service.
func (q *request) proxy() (err error) {
	const ownSegments = 7 // api/v1/namespaces/NAMESPACE/pods/NAME/proxy
	scheme, name, port, valid := utilnet.SplitSchemeNamePort(q.name)
	if !valid {
		return apierrors.NewBadRequest("write NAME, NAME:PORT or https:NAME:PORT")
	}
	q.name = name
	if err := q.authorize(q.verb()); err != nil {
		return err
	}
	if err := q.admitConnection(); err != nil {
		return err
	}
	segments := strings.SplitN(strings.TrimLeft(q.r.URL.Path, "/"), "/", ownSegments+1)
	if len(segments) == ownSegments && q.verb() == "get" && q.r.Header.Get("Upgrade") == "" { // a page's relative links need the slash
		http.Redirect(q.w, q.r, (&url.URL{Path: "proxy/", RawQuery: q.r.URL.RawQuery}).String(), http.StatusMovedPermanently)
		return nil
	}
	to := &url.URL{Scheme: cmp.Or(scheme, "http"), Path: "/" + strings.Join(segments[ownSegments:], "")}
	if q.is("Pod") {
		to.Host, err = q.viewOf(q.snap).PodAddress(q.viewName(), port)
	} else {
		to.Host, err = q.backend(q.namespace, q.name, port)
	}
	if err != nil {
		return apierrors.NewServiceUnavailable(err.Error())
	}
	return q.forward(to, webhook.Peer{Name: "localhost", Unverified: true}, nil)
}

// forward passes the request on, with further headers and without the caller's credentials.
func (q *request) forward(to *url.URL, peer webhook.Peer, header http.Header) error {
	transport, failed := q.hooks.Transport(peer)
	if failed != nil {
		return failed
	}
	to.RawQuery = q.r.URL.RawQuery
	proxy := &httputil.ReverseProxy{
		Transport: transport, FlushInterval: -1, ErrorLog: slog.NewLogLogger(q.cfg.Logger.Handler(), slog.LevelDebug),
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL, r.Out.Host = to, peer.Name
			maps.DeleteFunc(r.Out.Header, func(name string, _ []string) bool {
				private := []string{"Authorization", "Cookie", "Impersonate-", "X-Remote-", "X-Nomad-", "X-Steppe-"}
				return slices.ContainsFunc(private, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
			})
			maps.Copy(r.Out.Header, header)
		},
		ModifyResponse: func(resp *http.Response) error {
			// The console has the same origin, and a pod's page must not get at its token.
			resp.Header.Add("Content-Security-Policy", "sandbox allow-scripts allow-forms")
			resp.Header.Del("Set-Cookie")
			return nil
		},
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, err error) {
			failed = apierrors.NewServiceUnavailable("error trying to reach service: " + err.Error())
		},
	}
	q.snap = nil // a connection may last for days, and must not keep an old state in memory
	q.pass.Finish(nil)
	_ = q.pass.Hold(func(ctx context.Context) error { // it cuts the answer off if the token is revoked
		proxy.ServeHTTP(q.w, q.r.WithContext(ctx))
		return nil
	})
	return failed
}
