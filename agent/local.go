package agent

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/steppe-project/steppe/agent/admin"
	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/consensus/autopilot"
	"github.com/steppe-project/steppe/agent/httpapi"
	"github.com/steppe-project/steppe/agent/orders"
	"github.com/steppe-project/steppe/agent/repair"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/query"
	"github.com/steppe-project/steppe/agent/server/security/auth"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// localRoutes are the HTTP API routes that the local administrator's Unix socket serves. They show only this machine's jobs and allocations.
var localRoutes = []string{
	"GET /v1/allocations", "GET /v1/allocation/{id}", "GET /v1/jobs", "GET /v1/job/{id}", "GET /v1/job/{id}/allocations",
	"GET /v1/client/fs/", "GET /v1/client/allocation/{id}/exec",
	"GET /v1/agent/members", "/v1/agent/servers", "/v1/agent/join",
}

// localWait limits a blocking query on the administrator's socket. It is short because the query runs on a one-time copy of the
// allocations, and so would never see a change.
const localWait = "1s"

// serveLocal serves the local administrator's Unix socket. If the socket cannot be opened, the agent continues without it.
func (a *Agent) serveLocal(ctx context.Context) error {
	l, err := admin.Listen(a.dir.Path())
	if err != nil {
		a.log.Warn("without a server, steppe ps, logs and exec will not work on this machine", "error", err)
		<-ctx.Done()
		return nil
	}
	mux := http.NewServeMux()
	for _, route := range localRoutes {
		mux.HandleFunc(route, a.answerLocally)
	}
	var relay *orders.Relay
	if a.srv != nil {
		relay = a.srv.orders
	}
	relay.Routes(mux)
	mux.HandleFunc("GET "+admin.MachinePath, admin.Handler(func(r *http.Request) (any, error) { return a.upkeep.Do(r.Context(), new(msg.UpkeepRequest)) }))
	mux.HandleFunc("GET "+admin.StandingPath, func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode(a.standing(r.Context())) // fails only if the caller has hung up
	})
	mux.HandleFunc("PUT "+admin.LeavePath, localAction(a.Leave))
	mux.HandleFunc("PUT "+admin.ResignPath, localAction(a.resign))
	mux.HandleFunc("/", localAction(func(context.Context) error {
		return model.Errorf(model.CodeNotFound, "%s only shows this machine's tasks: ask the cluster for anything else", admin.File)
	}))
	return httpapi.Serve(ctx, l, mux, a.log.With("component", "http"))
}

func localAction(do func(context.Context) error) http.HandlerFunc {
	return admin.Handler(func(r *http.Request) (any, error) { return nil, do(context.WithoutCancel(r.Context())) })
}

// answerLocally runs the ordinary handlers over a state that holds this node's allocations alone.
func (a *Agent) answerLocally(w http.ResponseWriter, r *http.Request) {
	view := rpc.NewServer(rpc.Config{Guard: a.guard, Logger: a.log})
	query.New(query.Config{Store: a.localState(), Consensus: noCluster{}}).Register(view)
	conf := httpapi.Config{Servers: view.Caller(), Agent: (*httpAgent)(a), Region: a.cfg.Region, Guard: a.guard, Logger: a.log.With("component", "http")}
	if a.cl != nil {
		conf.Local = a.cl
	}
	params := r.URL.Query()
	params.Set("wait", localWait)
	r.URL.RawQuery = params.Encode()
	httpapi.New(conf).Handler().ServeHTTP(w, r.WithContext(auth.AsRoot(r.Context())))
}

func (a *Agent) localState() *state.Store {
	store := state.New()
	if a.cl == nil {
		return store
	}
	x := store.Begin(1)
	for _, alloc := range a.cl.client.Allocs() {
		if alloc.Job == nil {
			continue
		}
		if known := x.Job(alloc.Namespace, alloc.JobID); known == nil || known.JobModifyIndex < alloc.Job.JobModifyIndex {
			x.Put(alloc.Job)
		}
		x.Put(alloc)
	}
	x.Publish()
	return store
}

// noCluster implements query.Consensus for a local, unreplicated state.
type noCluster struct{}

// ReadIndex implements query.Consensus.
func (noCluster) ReadIndex(context.Context) (uint64, error) { return 0, nil }

// Leadership implements query.Consensus.
func (noCluster) Leadership() consensus.Leadership { return consensus.Leadership{} }

// LastContact implements query.Consensus.
func (noCluster) LastContact() time.Duration { return 0 }

func (a *Agent) standing(ctx context.Context) admin.Standing {
	s := admin.Standing{Working: true}
	for _, h := range (*httpAgent)(a).Health() {
		s.Working = s.Working && h.OK && h.Pending == ""
	}
	if a.cl != nil {
		_, server := a.cl.client.Servers()
		s.Working = s.Working && server != ""
	}
	if a.srv != nil {
		servers, _ := a.srv.host.Servers()
		snap := a.srv.server.Preview()
		s.Led = a.srv.host.Leadership().Addr != ""
		s.Needed = repair.Needed(a.id, servers, func(o consensus.Server) bool { return rpc.Answers(ctx, a.pool.At(o.Addr)) })
		s.Unused = snap.Count(state.TableJobs)+snap.Count(state.TableVariables)+snap.Count(state.TableVolumes)+snap.Count(state.TableCSIVolumes) == 0
	}
	return s
}

// resign takes this server out of the Raft configuration.
func (a *Agent) resign(ctx context.Context) error {
	if a.srv == nil {
		return nil
	}
	if err := autopilot.Resign(ctx, a.srv.host, a.id); err != nil {
		return err
	}
	if err := a.depart(ctx); err != nil && model.CodeOf(err) != model.CodeNotFound {
		return errors.Join(errors.New("the other servers did not remove this one from the cluster"), err)
	}
	if a.wan != nil {
		if err := a.wan.Leave(ctx); err != nil {
			a.log.Warn("other regions will list this server as failed", "error", err)
		}
	}
	return nil
}
