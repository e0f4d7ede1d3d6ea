package verdict

import (
	"iter"

	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// The codes of Reach.
const (
	NoIngress Code = "no_ingress"
	NotRouted Code = "not_routed"
)

// Routes is the part of the state that Reach needs.
type Routes interface {
	RoutesOfJob(namespace, id string) iter.Seq[*routing.Entry]
}

// Reach says why visitors cannot get to a job at any of its routes, however well its instances serve. A job without routes has no visitors.
func Reach(s Routes, job *model.Job, ingress *routing.Nodes) (f Finding) {
	if job.Stop {
		return Finding{}
	}
	for e := range s.RoutesOfJob(job.Namespace, job.ID) {
		switch {
		case e.Route.Closed != "" && e.Closes():
		case !e.Served():
			f = Finding{NotRouted, "its route is not served: " + e.Problem, "see steppe route status " + hint.InNamespace(job.Namespace, hint.Word(job.ID))}
		case ingress.Count == 0:
			return Finding{NoIngress, "no node serves routes", "see steppe node status"}
		default:
			return Finding{}
		}
	}
	return f
}
