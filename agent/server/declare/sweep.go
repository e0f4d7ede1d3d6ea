package declare

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kinds"
)

// SweepTask forgets the records of the objects that commands have deleted, with their files and sealed secrets.
func (h *Handlers) SweepTask() loop.Task {
	return loop.Task{Run: h.sweep, Interval: time.Hour, Failure: "cannot forget the files of deleted objects"}
}

func (h *Handlers) sweep(ctx context.Context) error {
	if h.cfg.Store.Snapshot().Count(state.TableDeclared) == 0 {
		return nil
	}
	ctx = rpc.WithPrincipal(ctx, &acl.Principal{Kind: acl.KindServer, Management: true})
	s, err := h.newStage(ctx, true)
	if err != nil {
		return err
	}
	namespaces := []string{""}
	for n := range s.base.Namespaces(everything) {
		namespaces = append(namespaces, n.Name)
	}
	listed, gone := s.listAll(namespaces), []kinds.Key(nil)
	for _, namespace := range namespaces {
		for r := range s.base.DeclaredIn(namespace) {
			if !listed[r.Key] && s.isGone(ctx, r.Key) {
				gone = append(gone, r.Key)
			}
		}
	}
	if len(gone) > 0 {
		_, err = h.commit(ctx, s, &fsm.Declare{Forget: gone}, "")
	}
	return err
}

// listAll finds most objects without opening their secrets.
func (s *stage) listAll(namespaces []string) map[kinds.Key]bool {
	listed := map[kinds.Key]bool{}
	for _, kind := range kinds.All[1:] {
		for key := range rows[kind.Name].list(s) {
			key.Kind = kind.Name
			listed[key] = true
		}
	}
	for _, namespace := range namespaces {
		for o := range s.base.ObjectsIn(namespace) {
			listed[manifestKey(o.Key)] = true
		}
	}
	return listed
}

// isGone reports whether an object that is not listed does not exist. A set exists while it has members.
func (s *stage) isGone(ctx context.Context, key kinds.Key) bool {
	switch {
	case key.IsManifest():
		return true
	case key.Kind == kinds.KindSet:
		return seq.Count(s.base.Members(key), func(*kinds.Record) bool { return true }) == 0
	}
	spec, err := rows[key.Kind].read(ctx, s, key)
	return spec == nil && err == nil
}
