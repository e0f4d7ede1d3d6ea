// Package httpapi serves the HTTP API. One table maps its routes to RPC methods, with the blocking queries, pagination, streams
// and errors that Nomad API clients expect. The package keeps no state, so any agent can serve it: requests go through a
// Caller, which either handles them in process or sends them to a server.
//
// Invariants:
//   - every route is in Server.table, with its methods and its documentation line, but for those of Kubernetes and the registry;
//   - an error's code becomes a status and a header in one place (writeError);
//   - a web page of another origin reads and writes nothing (checkOrigin, checkHost);
//   - a body is bounded before it is read, an answer by the memory for answers, and a slow reader by a write deadline.
package httpapi

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/gzhttp"
	"github.com/klauspost/compress/gzip"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/answers"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/website"
	"github.com/steppe-project/steppe/website/console"
)

// Limits of the listener. Each is there so that no client can hold up others.
const (
	MaxBodyBytes      = 10 << 20         // a job is rarely over 1 MB
	MaxSnapshotBytes  = 16 << 30         // can be large: a snapshot is streamed, never held in memory
	MaxHeaderBytes    = 64 << 10         // tokens and filters are short
	ReadHeaderTimeout = 10 * time.Second // a silent client is disconnected
	IdleTimeout       = 2 * time.Minute
	StreamWriteLimit  = 40 * time.Second       // timeout for writing one frame of a stream
	ShutdownGrace     = 130 * time.Millisecond // time for writes in progress to commit; an agent still exits within 300 ms
	lastAnswers       = 20 * time.Millisecond  // extra time to send errors to requests that outlast ShutdownGrace
)

// Local gives access to this agent's own node. It is nil unless the agent is a client.
type Local interface {
	// NodeID is the agent's node.
	NodeID() string
	// HasAlloc tells whether the allocation's directory is on this machine.
	HasAlloc(id string) bool
	// Caller reaches the node's own handlers.
	Caller() rpc.Caller
}

// Config is what the API needs of its agent.
type Config struct {
	// Servers reaches the region's servers, or their handlers in process.
	Servers rpc.Caller
	Local   Local
	Agent   Agent
	Region  string
	// ID is the agent's id.
	ID string
	// Doctor runs the checks of steppe doctor, with the caller's token for other nodes.
	Doctor func(context.Context, msg.WriteOptions) []api.Finding
	// Guard is access control; nil checks nothing here.
	Guard Guard
	// Kubernetes answers the paths of the Kubernetes API, and checks their permissions itself. A request's context
	// has the caller's rpc.Credential. It may be nil.
	Kubernetes http.Handler
	// Issuer is the OIDC issuer of workload identities; "" turns discovery off.
	Issuer string
	// Gatherer has the metrics of /v1/metrics.
	Gatherer prometheus.Gatherer
	Logger   *slog.Logger
	Headers  map[string]string
	Debug    bool
	TLS      *tls.Config
	// OwnTLS is used only if TLS is nil. It may be nil itself.
	OwnTLS OwnTLS
	// MaxConnsPerIP limits the open connections from one address; 0 means no limit. At the limit, the longest idle connection
	// is closed. If none is idle, the new one is refused.
	MaxConnsPerIP int
	// TaskConns delivers the connections that tasks make to their API sockets. It may be nil. If it is set, Guard must be set too.
	TaskConns <-chan net.Conn
	// RegistryConns delivers those that the ingress makes for the cluster's registry and login page, on the same terms.
	RegistryConns <-chan net.Conn
	// Kubelet is nil unless the node serves container metrics at the kubelet's port.
	Kubelet *Kubelet
}

// Server is the HTTP side of an agent.
type Server struct {
	cfg     Config
	handler http.Handler
	routes  []Route
	sockets sync.WaitGroup // websockets, which net/http does not wait for
	// These pools limit how many large bodies, job files and uploads are processed at once.
	largeBodies, parses, previews, applies, watchPlans *keylock.Pool
	// memory limits the answers that are being sent, and reads those that are being fetched, by team and object.
	memory *answers.Budget
	reads  keylock.Set[[2]string]
}

// New builds the routes.
func New(cfg Config) *Server {
	s := &Server{cfg: cfg, largeBodies: keylock.NewPool(maxLargeBodies), parses: keylock.NewPool(maxParses), watchPlans: keylock.NewPool(maxUploads)}
	s.previews, s.applies = keylock.NewPool(maxUploads), keylock.NewPool(maxUploads)
	s.memory, s.reads.Sharers = answers.Memory(), maxSameReads
	s.routes = s.table()
	// The pool routes would conflict with /v1/node/{id}, because the mux does not know that no node has the ID
	// "pool". So they get their own mux.
	mux, pools := http.NewServeMux(), http.NewServeMux()
	for i := range s.routes {
		r := &s.routes[i]
		if strings.HasPrefix(r.Path, poolPrefix) {
			pools.HandleFunc(r.Path, s.serve(r))
			continue
		}
		mux.HandleFunc(r.Path, s.serve(r))
	}
	s.debugRoutes(mux)
	mux.HandleFunc("/{$}", func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, console.Prefix, http.StatusTemporaryRedirect)
	})
	mux.HandleFunc("GET "+console.Prefix, compressed(http.HandlerFunc(console.Serve)))
	mux.Handle("GET "+website.Prefix, compressed(http.HandlerFunc(website.ServeManual)))
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(api.CodeHeader, string(model.CodeNotFound))
		w.WriteHeader(http.StatusNotFound)
	})
	jobs := newJobPaths(s.routes)
	s.handler = s.headers(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case isKubernetes(r):
			s.serveKubernetes(w, r)
		case isRegistry(r):
			s.serveRegistry(w, r)
		case strings.HasPrefix(r.URL.Path, poolPrefix):
			pools.ServeHTTP(w, r)
		default:
			mux.ServeHTTP(w, jobs.escape(r))
		}
	}))
	return s
}

const poolPrefix = "/v1/node/pool/"

// Routes is the table, for documentation and its tests.
func (s *Server) Routes() []Route { return s.routes }

// Handler is the whole API.
func (s *Server) Handler() http.Handler { return s.handler }

func (s *Server) headers(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Otherwise a foreign page could include a task's file or log as a script or an image.
		w.Header().Set("Cross-Origin-Resource-Policy", "same-origin")
		for k, v := range s.cfg.Headers {
			w.Header().Set(k, v)
		}
		next.ServeHTTP(w, r)
	})
}

// Run serves l until ctx ends. Writes in progress then get ShutdownGrace to finish, because a client that saw a
// failure would repeat them. Reads, which may block for minutes, are cancelled.
func (s *Server) Run(ctx context.Context, l net.Listener) error {
	defer s.sockets.Wait()
	g, ctx := errgroup.WithContext(ctx)
	if s.cfg.TaskConns != nil {
		g.Go(func() error {
			return s.listen(ctx, taskListener{s.cfg.TaskConns, make(chan struct{})}, http.HandlerFunc(s.serveTask), nil)
		})
	}
	if s.cfg.RegistryConns != nil {
		g.Go(func() error {
			return s.listen(ctx, taskListener{s.cfg.RegistryConns, make(chan struct{})}, http.HandlerFunc(s.serveIngress), nil)
		})
	}
	if k := s.cfg.Kubelet; k != nil {
		g.Go(func() error { return s.listen(ctx, k.Listener, http.HandlerFunc(s.serveKubelet), k.TLS) })
	}
	handler := s.handler
	if own := s.cfg.OwnTLS; own != nil && s.cfg.TLS == nil {
		l, handler = mixedListener{l, own}, own.guard(handler)
	}
	g.Go(func() error { return s.listen(ctx, l, handler, s.cfg.TLS) })
	return g.Wait()
}

func (s *Server) listen(ctx context.Context, l net.Listener, handler http.Handler, conf *tls.Config) error {
	base, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(nil)
	table := newConnTable(s.cfg.MaxConnsPerIP, s.cfg.Logger)
	table.tokenOf = s.knownToken
	srv := &http.Server{
		Handler: table.Refuse(readUntil(ctx, handler)), ConnContext: table.Context, ReadHeaderTimeout: ReadHeaderTimeout, IdleTimeout: IdleTimeout,
		MaxHeaderBytes: MaxHeaderBytes, ConnState: table.Observe, TLSConfig: conf,
		BaseContext: func(net.Listener) context.Context { return base },
		ErrorLog:    slog.NewLogLogger(s.cfg.Logger.Handler(), slog.LevelDebug),
	}
	done := make(chan error, 1)
	go func() {
		if conf != nil {
			done <- srv.ServeTLS(l, "", "")
			return
		}
		done <- srv.Serve(l)
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	if shutdown(srv, ShutdownGrace) != nil {
		cancel(errEnds)
		if shutdown(srv, lastAnswers) != nil {
			_ = srv.Close() // disconnect the remaining stream readers
		}
	}
	if err := <-done; !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// errEnds is the error for a write that was interrupted by the agent's shutdown.
var errEnds = model.Errorf(model.CodeUnavailable, "the agent that was asked ends; the outcome is unknown: the change may yet be applied")

// shutdown waits, with a timeout, for open requests to finish.
func shutdown(srv *http.Server, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return srv.Shutdown(ctx)
}

// readUntil wraps a handler so that read-only requests are cancelled when ctx ends.
func readUntil(ctx context.Context, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet || r.Method == http.MethodHead {
			own, cancel := context.WithCancel(r.Context())
			defer cancel()
			defer context.AfterFunc(ctx, cancel)()
			r = r.WithContext(own)
		}
		next.ServeHTTP(w, r)
	})
}

// compressed adds compression to handlers that do not stream. At a higher level, compressing a long list would take more time
// than it saves in transfer.
var compressed = func() func(http.Handler) http.HandlerFunc {
	wrap, err := gzhttp.NewWrapper(gzhttp.MinSize(1024), gzhttp.CompressionLevel(gzip.BestSpeed))
	if err != nil {
		panic(err) // cannot happen, because the options are constant
	}
	return wrap
}()
