// Package features manages the cluster's feature level, the version of the data that its servers write. It raises the level to
// the newest that all servers support, and reports the progress.
//
// Contract and invariants:
//
//   - A level is activated only if every server supports it: those in the Raft configuration, and any others
//     that gossip lists as alive or failed.
//   - The leader activates a level automatically once that has been true, and all servers have been healthy, for
//     autopilot's stabilization time. A new cluster does not wait, because nobody would downgrade it. Nothing
//     is activated automatically while a live server is configured for manual activation.
//   - For a week after the leader's binary was installed, only a request activates a level: an operator's, or the first that needs it.
//   - The level is never lowered.
//
// Example:
//
//	handlers := features.New(features.Config{Understands: feature.Newest, Store: store, Host: host, ...})
//	handlers.Register(server)
//	autopilot.Config{Maintain: handlers.Maintain}
package features

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

// proposeTimeout bounds one attempt to activate a level. A failed attempt is retried.
const proposeTimeout = 5 * time.Second

// keptFor is how long a cluster keeps its level after an upgrade, unless somebody uses a new feature.
const keptFor = 7 * 24 * time.Hour

// maxGap is the longest expected time between two calls of Maintain. A longer gap means that this server was not
// leader meanwhile, so the stabilization time starts again.
const maxGap = 15 * time.Second

// Config is what Handlers needs. All fields are required but Installed.
type Config struct {
	// Understands is the newest feature level that this binary supports.
	Understands feature.Level
	Store       *state.Store
	Host        consensus.Proposer
	// Servers returns the servers known to gossip or Raft, including this one.
	Servers func() []feature.Server
	// Healthy reports whether autopilot considers all servers healthy.
	Healthy func() bool
	// Installed is when this binary was installed.
	Installed time.Time
	Logger    *slog.Logger
}

// Handlers answers the calls of this package. Maintain is called by one goroutine at a time.
type Handlers struct {
	cfg        Config
	wants      feature.Level // the level that could be activated; the field since says from when
	since      time.Time
	last       time.Time // when Maintain last ran
	lastLogged string    // the last logged reason for not activating
}

// New makes the handlers.
func New(cfg Config) *Handlers { return &Handlers{cfg: cfg} }

// Register adds the handlers to srv.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.Features, h.features)
	rpc.Handle(srv, msg.FeatureActivate, h.activate)
}

// Maintain activates the newest level that all servers support, once they have been stable for long enough. The leader
// calls it every few seconds.
func (h *Handlers) Maintain(ctx context.Context) {
	snap := h.cfg.Store.Snapshot()
	now := snap.FeatureLevel()
	servers := h.cfg.Servers()
	level, lacking := feature.Common(now, h.cfg.Understands, servers)
	if len(lacking) > 0 {
		h.logOnce("a newer feature level is waiting for other servers to be upgraded", "reason", strings.Join(lacking, ", "))
	}
	held := feature.Held(servers)
	if level > now && len(held) > 0 {
		h.logOnce("a feature level waits for steppe upgrade to finish, or for steppe operator feature activate",
			"level", int(level), "held_by", strings.Join(held, ", "))
	}
	gap := time.Since(h.last)
	h.last = time.Now()
	fresh := unused(snap)
	kept := time.Now().Before(h.keptUntil(now))
	if level > now && len(held) == 0 && kept {
		h.logOnce("the feature level stays, so that steppe upgrade -back is possible; steppe operator feature activate ends that",
			"until", h.keptUntil(now).Format(time.RFC3339), "waiting_fixes", strings.Join(feature.WaitingFixes(now), "; "))
	}
	mayRise := level > now && len(held) == 0 && !kept
	if !mayRise || !fresh && !h.cfg.Healthy() {
		h.wants = 0
		return
	}
	if h.wants != level || gap > maxGap {
		h.wants, h.since = level, time.Now()
	}
	if !fresh && time.Since(h.since) < snap.AutopilotConfig().ServerStabilizationTime {
		return
	}
	if _, err := h.propose(ctx, level); err != nil && ctx.Err() == nil {
		h.cfg.Logger.Warn("a feature level was not activated", "level", int(level), "error", err)
	}
}

// keptUntil returns until when a cluster stays at a level that nothing has outgrown.
func (h *Handlers) keptUntil(active feature.Level) time.Time {
	if active < feature.OldestKept || h.cfg.Installed.IsZero() {
		return time.Time{}
	}
	return h.cfg.Installed.Add(keptFor)
}

// Usable implements proposal.Levels.
func (h *Handlers) Usable() feature.Level {
	now, servers := h.cfg.Store.Snapshot().FeatureLevel(), h.cfg.Servers()
	if now < feature.OldestKept || len(feature.Held(servers)) > 0 {
		return now
	}
	level, _ := feature.Common(now, h.cfg.Understands, servers)
	return level
}

// unused reports whether the cluster is new: it has no activated feature level and no job.
func unused(snap *state.Snapshot) bool {
	if snap.Feature() != nil {
		return false
	}
	for range snap.Jobs(state.Range{}) {
		return false
	}
	return true
}

// logOnce logs why an activation is waiting, unless that was the last message logged.
func (h *Handlers) logOnce(what string, args ...any) {
	if text := fmt.Sprint(append([]any{what}, args...)...); text != h.lastLogged {
		h.lastLogged = text
		h.cfg.Logger.Info(what, args...)
	}
}

func (h *Handlers) propose(ctx context.Context, level feature.Level) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	out, err := proposal.Writer{Store: h.cfg.Store, Proposer: h.cfg.Host}.Propose(ctx, "", &fsm.FeatureLevel{Level: level})
	if err != nil {
		return 0, err
	}
	h.cfg.Logger.Info("activated a feature level: the servers can no longer be downgraded", "level", int(level))
	return out.Index, nil
}

// activate activates a level at an operator's request.
func (h *Handlers) activate(ctx context.Context, r *msg.FeatureActivateRequest) (*msg.FeatureActivateResponse, error) {
	now, servers := h.cfg.Store.Snapshot().FeatureLevel(), h.cfg.Servers()
	level := feature.Level(r.Level)
	switch {
	case level < 0:
		return nil, model.Errorf(model.CodeInvalid, "feature level %d is not a level; see steppe operator feature list", level)
	case level == 0 && now >= h.cfg.Understands:
		return &msg.FeatureActivateResponse{WriteMeta: msg.WriteMeta{Index: h.cfg.Store.Snapshot().Index()}, Level: int(now)}, nil
	case level == 0:
		if level, _ = feature.Common(now, h.cfg.Understands, servers); level <= now {
			level = h.cfg.Understands // so that feature.Check below explains why it is impossible
		}
	case level == now:
		return &msg.FeatureActivateResponse{WriteMeta: msg.WriteMeta{Index: h.cfg.Store.Snapshot().Index()}, Level: int(now)}, nil
	}
	if err := feature.Check(level, now, h.cfg.Understands, servers); err != nil {
		return nil, model.Errorf(model.CodeConflict, "%w", err)
	}
	index, err := h.propose(ctx, level)
	if err != nil {
		return nil, err
	}
	return &msg.FeatureActivateResponse{WriteMeta: msg.WriteMeta{Index: index}, Level: int(level)}, nil
}

// features returns the active level, and the level that each server supports, as this server sees them.
func (h *Handlers) features(context.Context, *msg.StatusRequest) (*msg.FeaturesResponse, error) {
	snap := h.cfg.Store.Snapshot()
	servers := h.cfg.Servers()
	lead := h.cfg.Host.Leadership()
	out := &msg.FeaturesResponse{
		QueryMeta: msg.QueryMeta{Index: max(snap.Index(), 1), KnownLeader: lead.Self || lead.Addr != ""},
		Active:    int(snap.FeatureLevel()), Understands: int(h.cfg.Understands), Held: feature.Held(servers),
	}
	if active := snap.Feature(); active != nil {
		out.ActivatedAt = active.ActivatedAt
	}
	possible, lacking := feature.Common(snap.FeatureLevel(), h.cfg.Understands, servers)
	out.Possible, out.Lacking = int(possible), lacking
	if until := h.keptUntil(snap.FeatureLevel()); possible > snap.FeatureLevel() && time.Now().Before(until) {
		out.KeptUntil = until.UnixNano()
	}
	for _, s := range servers {
		out.Servers = append(out.Servers, &msg.FeatureServer{
			ID: s.ID, Name: s.Name, Understands: int(s.Understands), Status: s.Status, Member: s.Member, Holds: s.Holds,
		})
	}
	return out, nil
}
