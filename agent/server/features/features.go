// Package features moves the cluster's feature level, the version of the data that its servers write.
//
// Contract and invariants:
//
//   - A leader takes older data to feature.Previous before it accepts anything else.
//   - The newest level is activated as soon as every server has installed a binary that supports it: those in the Raft
//     configuration, and any others that gossip lists as alive or failed.
//   - It waits while a server may return to its old binary, or a migration has an obstacle. While a server is
//     configured for manual activation, only an operator activates it.
//   - It is lowered only while something keeps it from rising again.
//
// Example:
//
//	handlers := features.New(features.Config{Understands: feature.Newest, Store: store, Host: host, ...})
//	handlers.Register(server)
//	autopilot.Config{Maintain: handlers.Maintain}
package features

import (
	"cmp"
	"context"
	"log/slog"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/migrate"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

const (
	// proposeTimeout bounds one attempt to change the level. A failed attempt is retried.
	proposeTimeout = 5 * time.Second
	// namedObstacles is how many obstacles an answer lists.
	namedObstacles = 20
)

// Host is the replicated log.
type Host interface {
	consensus.Proposer
	CutLog(ctx context.Context, upTo uint64) error
}

// Config is what Handlers needs. All fields are required.
type Config struct {
	// Understands is the newest feature level that this binary supports.
	Understands feature.Level
	Store       *state.Store
	Host        Host
	// Servers returns the servers known to gossip or Raft, including this one, and Reach a caller for one of them.
	Servers func() []feature.Server
	Reach   func(id string) rpc.Caller
	Logger  *slog.Logger
}

// Handlers answers the calls of this package. Maintain is called by one goroutine at a time.
type Handlers struct {
	cfg        Config
	lastLogged string // the last logged reason for not activating
}

// New makes the handlers.
func New(cfg Config) *Handlers { return &Handlers{cfg: cfg} }

// Register adds the handlers to srv.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.Features, func(context.Context, *msg.StatusRequest) (*msg.FeaturesResponse, error) { return h.Status(), nil })
	rpc.Handle(srv, msg.FeatureActivate, h.activate)
	rpc.Handle(srv, msg.FeatureLower, h.Lower)
	rpc.Handle(srv, msg.FeatureForget, func(ctx context.Context, r *msg.WriteMeta) (*msg.Empty, error) {
		return new(msg.Empty), h.Forget(ctx, r.Index)
	})
}

// Status returns the active level, and what the next one waits for, as this server sees it.
func (h *Handlers) Status() *msg.FeaturesResponse {
	snap := h.cfg.Store.Snapshot()
	servers := h.cfg.Servers()
	lead := h.cfg.Host.Leadership()
	possible, lacking := feature.Common(snap.FeatureLevel(), h.cfg.Understands, servers)
	out := &msg.FeaturesResponse{
		QueryMeta: msg.QueryMeta{Index: max(snap.Index(), 1), KnownLeader: lead.Self || lead.Addr != ""},
		Active:    int(snap.FeatureLevel()), Understands: int(h.cfg.Understands), Possible: int(possible),
		Lacking: lacking, Held: feature.Held(servers), Obstacles: seq.Abridge(migrate.Obstacles(snap), namedObstacles),
	}
	if active := snap.Feature(); active != nil {
		out.ActivatedAt = active.ActivatedAt
	}
	for _, s := range servers {
		out.Servers = append(out.Servers, &msg.FeatureServer{
			ID: s.ID, Name: s.Name, Understands: int(s.Understands), Status: s.Status, Member: s.Member, Holds: s.Holds,
		})
	}
	return out
}

// FirstCommands returns the first log entry of a new leader, for consensus.Config. It fails while a server runs that the
// entry would stop.
func (h *Handlers) FirstCommands() ([]fsm.Command, error) {
	snap := h.cfg.Store.Snapshot()
	if !migrate.Required(snap.FeatureLevel()) {
		return nil, nil
	}
	for _, s := range h.cfg.Servers() {
		if err := feature.CheckAgent("server "+s.Name, s.Understands); err != nil && s.Status == "alive" {
			return nil, err
		}
	}
	level := feature.Previous
	if status := h.Status(); status.Due() {
		level = max(level, feature.Level(status.Possible))
	}
	return migrate.Commands(snap, level)
}

// Maintain activates the newest level once nothing stands in its way. The leader calls it every few seconds.
func (h *Handlers) Maintain(ctx context.Context) {
	if h.cfg.Store.Snapshot().FeatureLevel() >= h.cfg.Understands {
		return
	}
	switch status := h.Status(); {
	case status.Due():
		if _, err := h.raise(ctx, feature.Level(status.Possible)); err != nil && ctx.Err() == nil {
			h.cfg.Logger.Warn("the new feature level was not activated", "level", status.Possible, "error", err)
		}
	case len(status.Obstacles) > 0:
		h.logOnce(slog.LevelWarn, "the upgrade cannot be finished", status.Obstacles)
	case len(status.Lacking) > 0:
		h.logOnce(slog.LevelInfo, "the new feature level waits for other servers to be upgraded", status.Lacking)
	default:
		h.logOnce(slog.LevelInfo, "the new feature level waits for steppe upgrade to finish, or for steppe operator feature activate", status.Held)
	}
}

// logOnce logs why an activation is waiting, unless that was the last message logged.
func (h *Handlers) logOnce(severity slog.Level, what string, causes []string) {
	if cause := strings.Join(causes, "; "); what+cause != h.lastLogged {
		h.lastLogged = what + cause
		h.cfg.Logger.Log(context.Background(), severity, what, "cause", cause)
	}
}

func (h *Handlers) raise(ctx context.Context, level feature.Level) (uint64, error) {
	cmds, err := migrate.Commands(h.cfg.Store.Snapshot(), level)
	if err != nil {
		return 0, err
	}
	if len(cmds) > 0 { // otherwise another request was first
		err = h.commit(ctx, cmds)
	}
	if err == nil {
		h.cfg.Logger.Info("activated a feature level", "level", int(level))
	}
	return h.cfg.Store.Snapshot().Index(), err
}

func (h *Handlers) commit(ctx context.Context, cmds []fsm.Command) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	outcomes, err := h.cfg.Host.Propose(ctx, cmds...)
	if err != nil {
		return err
	}
	return fsm.FirstError(outcomes)
}

// activate activates a level at an operator's request.
func (h *Handlers) activate(ctx context.Context, r *msg.FeatureActivateRequest) (*msg.FeatureActivateResponse, error) {
	snap := h.cfg.Store.Snapshot()
	level := cmp.Or(feature.Level(r.Level), h.cfg.Understands)
	switch {
	case level < 0:
		return nil, model.Errorf(model.CodeInvalid, "feature level %d is not a level; see steppe operator feature list", level)
	case level == snap.FeatureLevel():
		return &msg.FeatureActivateResponse{WriteMeta: msg.WriteMeta{Index: snap.Index()}, Level: int(level)}, nil
	}
	if err := feature.Check(level, snap.FeatureLevel(), h.cfg.Understands, h.cfg.Servers()); err != nil {
		return nil, model.Errorf(model.CodeConflict, "%w", err)
	}
	if obstacles := h.Status().Obstacles; len(obstacles) > 0 {
		return nil, model.Errorf(model.CodeConflict, "feature level %d cannot be activated: %s", level, strings.Join(obstacles, "; "))
	}
	index, err := h.raise(ctx, level)
	if err != nil {
		return nil, err
	}
	return &msg.FeatureActivateResponse{WriteMeta: msg.WriteMeta{Index: index}, Level: int(level)}, nil
}
