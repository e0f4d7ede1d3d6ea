package admit

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

// Limits of the services in one allocation's report, which every server and node stores.
const (
	maxReportedServices = 512
	maxReportedBytes    = 512 << 10
	maxCheckOutput      = 512
)

// boundServices returns a copy of a report with its services cut down to the limits. The excess is dropped rather
// than refused, because the rest of the report must get through.
func boundServices(up *model.AllocUpdate) *model.AllocUpdate {
	if len(up.Services) == 0 {
		return up
	}
	out := *up
	out.Services = nil
	room := maxReportedBytes
	cut := false
	for _, reported := range up.Services {
		if reported == nil {
			continue
		}
		s := *reported
		s.Checks = nil
		for _, c := range reported.Checks {
			if c != nil {
				short := *c
				short.Output = strings.ToValidUTF8(c.Output[:min(len(c.Output), maxCheckOutput)], "")
				s.Checks = append(s.Checks, &short)
			}
		}
		if s.Msgsize() > room || len(out.Services) == maxReportedServices {
			cut = true
			continue
		}
		room -= s.Msgsize()
		out.Services = append(out.Services, &s)
	}
	if cut {
		out.ClientDescription += fmt.Sprintf(" (some services are not registered: an allocation has at most %d, of %d KiB together)",
			maxReportedServices, maxReportedBytes>>10)
	}
	return &out
}

func (h *Handlers) serviceDelete(ctx context.Context, r *msg.ServiceDeleteRequest) (*msg.WriteMeta, error) {
	snap := h.cfg.Store.Snapshot()
	if snap.Registration(r.RequestNamespace(), r.Name, r.ID) == nil && !wasDone(snap, r.RequestID) {
		return nil, model.Errorf(model.CodeNotFound, "service registration not found")
	}
	return h.write(ctx, r.RequestID, &fsm.DeleteRegistration{Namespace: r.RequestNamespace(), Name: r.Name, ID: r.ID})
}

// serviceRenumber moves all services to a new address range. It accepts only the leader's configured range,
// because that one was checked against the machine's routes at startup.
func (h *Handlers) serviceRenumber(ctx context.Context, r *msg.ServiceRenumberRequest) (*msg.WriteMeta, error) {
	if _, err := model.ParseServiceRange(r.Range); err != nil {
		return nil, err
	}
	if setting := cmp.Or(h.cfg.ServiceRange, model.DefaultServiceRange); r.Range != setting {
		return nil, model.Errorf(model.CodeConflict, "the leader's service_range is %s: set service_range = %q on all servers and restart them first",
			setting, r.Range)
	}
	return h.write(ctx, r.RequestID, &fsm.SettleAddresses{Range: r.Range, Renumber: true})
}
