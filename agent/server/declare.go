package server

import (
	"context"
	"log/slog"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/admit"
	"github.com/steppe-project/steppe/agent/server/apps/gitwatch"
	"github.com/steppe-project/steppe/agent/server/declare"
	"github.com/steppe-project/steppe/agent/server/objects"
	"github.com/steppe-project/steppe/agent/server/observe/alerts"
	"github.com/steppe-project/steppe/agent/server/security/access"
	"github.com/steppe-project/steppe/agent/server/storage/csi"
	"github.com/steppe-project/steppe/agent/server/traffic/frontdoor"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/acl"
)

// serveFiles sets up the plans, applies and exports of files.
func (s *Server) serveFiles(srv *rpc.Server, admission admit.Config) {
	d := s.deps
	s.files = declare.New(declare.Config{
		Store: d.Store, Host: d.Host, Region: s.cfg.Region, Now: d.Now, Keys: s.secrets.FileKeys,
		Turn: s.objects.Turn, HoldSources: s.git.Hold, Follow: s.forecasts.Follow, Outlook: s.outlookOf,
		Stage: func(ctx context.Context, fork *state.Store, host loop.Host, planning bool) *declare.Services {
			return s.servicesOn(ctx, admission, fork, host, planning)
		},
	})
	s.files.Register(srv)
}

// servicesOn returns the handlers of the commands once more, for one author on a fork of the state.
func (s *Server) servicesOn(ctx context.Context, admission admit.Config, fork *state.Store, host loop.Host, planning bool) *declare.Services {
	d, keys := s.deps, s.secrets.On(ctx, fork, host)
	config := rpc.Config{Logger: d.Logger}
	if d.Guard != nil {
		config.Guard = authorGuard{d.Guard, rpc.PrincipalOf(ctx)}
	}
	srv := rpc.NewServer(config)
	admission.Store, admission.Proposer = fork, host
	if planning {
		admission.Node = dryNodes(admission.Node, d.Logger)
	}
	out := &declare.Services{Caller: srv.Caller(), Secrets: keys, Admission: admit.New(admission)}
	out.Admission.Register(srv)

	access.New(s.cfg.ACL, access.Deps{Store: fork, Proposer: host, Secrets: keys, Now: d.Now, Logger: d.Logger}).Register(srv)
	alerts.New(alerts.Config{Region: s.cfg.Region, Store: fork, Host: host, Secrets: keys, Now: d.Now, Logger: d.Logger}).Register(srv)
	csi.New(csi.Config{Store: fork, Host: host, Secrets: keys, Now: d.Now, Logger: d.Logger, OnlyRecords: true}).Register(srv)
	door := s.doorConfig()
	door.Store, door.Host, door.Secrets, door.Planning = fork, forkHost{host, d.Host}, keys, planning
	frontdoor.New(door).Register(srv)

	writes := objects.Config{
		Store: fork, Host: host, Secrets: keys, Admission: admission, Now: d.Now, Front: d.Front, Base: fork.Snapshot().Index(), KeepData: s.settings.KeepData,
	}
	if planning && d.Front != nil {
		writes.Front = func() objects.Front { return dryFront{d.Front()} }
	}
	out.Objects = objects.New(writes)

	out.Settings = new(*s.settings)
	out.Settings.Store, out.Settings.ReadIndex, out.Settings.Secrets, out.Settings.Write = fork, host.ReadIndex, keys, out.Objects.Write
	out.Settings.SkipsPulls = func(namespace string) bool { return planning || d.Store.Snapshot().Namespace(namespace) == nil }

	git := s.git.Config
	git.Store, git.Host, git.Secrets = fork, host, keys
	out.Git = gitwatch.New(git)
	return out
}

// dryNodes returns callers for nodes that answer questions about volumes, and make none.
func dryNodes(node func(id string) rpc.Caller, logger *slog.Logger) func(id string) rpc.Caller {
	return func(id string) rpc.Caller {
		srv := rpc.NewServer(rpc.Config{Logger: logger})
		rpc.Handle(srv, msg.ClientVolume, func(ctx context.Context, r *msg.ClientVolumeRequest) (*msg.VolumeResponse, error) {
			if r.CheckSize {
				return msg.ClientVolume.Call(ctx, node(id), r)
			}
			return &msg.VolumeResponse{}, nil
		})
		return srv.Caller()
	}
}

// authorGuard judges the parts of a change as their author's own calls. The audit log has the change as a whole.
type authorGuard struct {
	rpc.Guard
	author *acl.Principal
}

// Resolve implements rpc.Guard.
func (g authorGuard) Resolve(context.Context, string) (*acl.Principal, error) { return g.author, nil }

// Record implements rpc.Guard.
func (authorGuard) Record(context.Context, *acl.Principal, string, any, error) {}

// forkHost writes to a fork, and knows the real servers.
type forkHost struct {
	loop.Host
	real *consensus.Host
}

// Servers implements frontdoor.Host.
func (h forkHost) Servers() ([]consensus.Server, uint64) { return h.real.Servers() }

// dryFront tells the webhooks of Kubernetes that a write is only planned.
type dryFront struct{ objects.Front }

// PlanCustom implements objects.Front.
func (f dryFront) PlanCustom(ctx context.Context, snap *state.Snapshot, r *msg.ObjectsWriteRequest) (verbs, warnings []string, err error) {
	r.DryRun = true
	defer func() { r.DryRun = false }()
	return f.Front.PlanCustom(ctx, snap, r)
}

// Notice is that of an rpc.Config.
func (s *Server) Notice(ctx context.Context) (done func() string) { return s.git.Notice(ctx) }
