package alerts

import (
	"strings"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/alert"
)

const (
	// dnsAfter outlasts a provider's rate limit.
	dnsAfter = 6 * time.Minute
	// doorKey is followed by a key of Troubles.
	doorKey = "door/"
)

// Troubles returns the causes that keep clients from the cluster, by the kind of alert, a slash and a name.
type Troubles func(*state.Snapshot) map[string]string

// With adds the rules on DNS, the floating address and copies from other regions.
func (r *Rules) With(troubles Troubles) *Rules {
	r.troubles = troubles
	return r
}

func (r *Rules) noteTroubles(p *pass) {
	if r.troubles == nil {
		return
	}
	p.troubles = r.troubles(p.snap)
	for key := range p.troubles {
		r.touch(doorKey + key)
	}
}

func (p *pass) door(key string) (rep report) {
	kind, name, _ := strings.Cut(key, "/")
	f := finding{kind: kind, severity: alert.Critical, after: downAfter, cause: p.troubles[key], next: "steppe dns status"}
	switch kind {
	case alert.HostDown, alert.NodePortClosed:
		rep.about.Subject = "host " + name
		for e := range p.snap.RoutesOfHost(name) {
			rep.about.Namespace, rep.about.JobID = e.Namespace, e.JobID
			f.next = command("explain", e.Namespace, "http://"+name)
			break
		}
		if kind == alert.NodePortClosed {
			f.severity, f.after, f.next = alert.Warning, 0, command("status", rep.about.Namespace, rep.about.JobID)
		}
	case alert.DNSFailing:
		rep.about.Subject = "zone " + name
		f.severity = alert.Warning
		f.after = dnsAfter
	case alert.CopiesStale:
		rep.about.Subject = "the copies from region " + name
		f.severity, f.after, f.next = alert.Warning, 0, "steppe region status"
	case alert.FloatingDown:
		rep.about.Subject = "floating address " + name
		f.next = "steppe ingress status"
	}
	if f.cause != "" {
		rep.findings = []finding{f}
	}
	return rep
}
