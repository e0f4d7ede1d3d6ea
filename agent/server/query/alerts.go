package query

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/alert"
)

// mayListAlerts refuses a caller that could see none of the alerts or silences that it asks for.
func mayListAlerts(ctx context.Context, o *msg.QueryOptions) error {
	who := rpc.PrincipalOf(ctx)
	switch {
	case who.May(acl.Node, "", acl.Read) || who.May(acl.Operator, "", acl.Read):
		return nil
	case namespaceOf(o) == "":
		return hasRules(ctx, readJob.String())
	}
	return readJob.Check(who, namespaceOf(o))
}

func (q *Queries) alertList(ctx context.Context, r *msg.AlertQuery) (*msg.AlertListResponse, error) {
	if err := mayListAlerts(ctx, &r.QueryOptions); err != nil {
		return nil, err
	}
	who := rpc.PrincipalOf(ctx)
	tables := []state.Table{state.TableAlerts, state.TableSilences}
	return run(ctx, q, &r.QueryOptions, table(tables...),
		func(snap *state.Snapshot) (result[msg.AlertListResponse], error) {
			var list []*alert.Alert
			readable := func(id string) *model.HostVolume {
				if v := snap.Volume(id); v != nil && msg.VolumeList.Needs.Allows(who, v.Namespace) {
					return v
				}
				return nil
			}
			for a := range snap.Alerts() {
				if !r.All && !a.Fires() || !strings.HasPrefix(a.ID, r.Prefix) ||
					a.Namespace != "" && !visible(&r.QueryOptions, a.Namespace) || !a.VisibleTo(who) {
					continue
				}
				if (!a.Fires() || a.NamespaceID != "") && !snap.Reaches(who, a.Namespace, a.NamespaceID, a.CreateIndex) {
					continue
				}
				public := *a.NameVolumes(readable)
				public.ToldBegin, public.ToldEnd = nil, nil // only operators may see which receivers were notified
				if a.Fires() {
					public.SilencedUntil = alert.SilencedUntil(a, snap.Silences(), cmp.Or(q.cfg.Past, time.Now()).UnixNano())
				}
				list = append(list, &public)
			}
			list, next, err := pageOf(list, &r.QueryOptions, func(a *alert.Alert) string { return a.ID })
			slices.SortStableFunc(list, func(a, b *alert.Alert) int { return cmp.Compare(b.CreateIndex, a.CreateIndex) })
			return result[msg.AlertListResponse]{&msg.AlertListResponse{Alerts: list}, tableIndex(snap, tables...), next}, err
		})
}

func (q *Queries) silenceList(ctx context.Context, r *msg.StatusRequest) (*msg.SilenceListResponse, error) {
	if err := mayListAlerts(ctx, &r.QueryOptions); err != nil {
		return nil, err
	}
	who := rpc.PrincipalOf(ctx)
	return run(ctx, q, &r.QueryOptions, table(state.TableSilences),
		func(snap *state.Snapshot) (result[msg.SilenceListResponse], error) {
			var list []*alert.Silence
			for s := range snap.Silences() {
				if strings.HasPrefix(s.ID, r.Prefix) && (s.Namespace == model.AllNamespaces || visible(&r.QueryOptions, s.Namespace)) && s.VisibleTo(who) {
					list = append(list, s)
				}
			}
			list, next, err := pageOf(list, &r.QueryOptions, func(s *alert.Silence) string { return s.ID })
			return result[msg.SilenceListResponse]{&msg.SilenceListResponse{Silences: list}, snap.TableIndex(state.TableSilences), next}, err
		})
}

func (q *Queries) receiverList(ctx context.Context, r *msg.StatusRequest) (*msg.ReceiverListResponse, error) {
	return run(ctx, q, &r.QueryOptions, table(state.TableReceivers),
		func(snap *state.Snapshot) (result[msg.ReceiverListResponse], error) {
			var list []*alert.Receiver
			for stored := range snap.Receivers() {
				public := *stored
				public.Sealed = ""
				if strings.HasPrefix(public.Name, r.Prefix) {
					list = append(list, &public)
				}
			}
			list, next, err := pageOf(list, &r.QueryOptions, func(r *alert.Receiver) string { return r.Name })
			return result[msg.ReceiverListResponse]{&msg.ReceiverListResponse{Receivers: list}, snap.TableIndex(state.TableReceivers), next}, err
		})
}
