package tidy

import (
	"go/ast"
	"slices"
	"strings"
	"testing"
)

// The names by which code can tell for itself whether an instance is ready, or a backup good.
var (
	readinessNames = []string{"CheckPassing", "CheckWarning", "CheckCritical", "CheckPending", "FailingCheck", "Unmet", "Warming"}
	safetyNames    = []string{"Damaged", "DamagedPoints", "OverdueAt"}
)

// factOwners produce or store those facts.
var factOwners = []string{"model/verdict", "agent/client", "drivers", "plugins", "sim", "fsm", "agent/server/storage/backups"}

// factReaders may read them too, each for its reason. A new entry needs one that is not "it decides whether something is ok".
var factReaders = map[string]string{
	"agent/httpapi/client.go":                   "it shows each check",
	"agent/kubeapi/view/events.go":              "it shows each check",
	"agent/server/query/service_status.go":      "it shows each check",
	"agent/server/metrics.go":                   "it counts checks by status",
	"agent/render/services.go":                  "templates filter by a check's status",
	"agent/kubeapi/view/podstatus.go":           "it quotes the failing check",
	"agent/server/observe/alerts/jobs.go":       "it quotes the failing check",
	"command/follow/follow.go":                  "it quotes the failing check",
	"model/stub.go":                             "it copies the failing check into lists",
	"agent/server/query/app_list.go":            "it hides the failing check of an instance that is starting",
	"model/standing/standing.go":                "it words the status of stubs, and model/verdict uses it",
	"agent/kubeapi/view/readiness.go":           "Kubernetes defines when a container is ready",
	"agent/server/apps/replicas/tender.go":      "a takeover goes by the database's own check",
	"agent/server/apps/releases/ports.go":       "it asks whether a port has been tried yet",
	"agent/server/schedule/whatif/reactions.go": "it plays a node",
	"agent/server/observe/alerts/backups.go":    "it sets a timer",
	"command/backup/list.go":                    "it shows each backup",
	"command/backup/status.go":                  "it shows each backup",
	"model/backup/log.go":                       "it matches a log with its base",
}

func isFact(s *ast.SelectorExpr) bool {
	if from, ok := s.X.(*ast.Ident); ok && from.Name == "verdict" {
		return false
	}
	return slices.Contains(readinessNames, s.Sel.Name) || slices.Contains(safetyNames, s.Sel.Name)
}

func TestOnlyTheVerdictsJudge(t *testing.T) {
	for _, f := range productFiles(t) {
		if f.within(factOwners...) || strings.HasSuffix(f.path, "_gen.go") {
			continue
		}
		var found []ast.Node
		for n := range ast.Preorder(f.File) {
			if s, ok := n.(*ast.SelectorExpr); ok && isFact(s) {
				found = append(found, n)
			}
		}
		switch excused := factReaders[f.path] != ""; {
		case excused && len(found) == 0:
			t.Errorf("%s reads none of these facts: take it out of factReaders", f.path)
		case !excused && len(found) > 0:
			t.Errorf("%s judges readiness or safety by itself: ask package model/verdict", f.at(found[0]))
		}
	}
}

// exitNames are those by which code can tell for itself why a task has ended.
var exitNames = []string{"EventRestarting", "EventNotRestarting", "EventKilling", "EventKilled", "EventDriverFailure", "EventSetupFailure"}

// exitOwners produce those events, judge or word them, or translate them for Kubernetes. The scheduler reads them for its own decisions.
var exitOwners = []string{"model", "agent/client", "agent/kubeapi", "drivers", "plugins", "sched", "sim"}

func TestOnlyOneJudgeReadsExits(t *testing.T) {
	for _, f := range productFiles(t) {
		if f.within(exitOwners...) {
			continue
		}
		for n := range ast.Preorder(f.File) {
			if s, ok := n.(*ast.SelectorExpr); ok && slices.Contains(exitNames, s.Sel.Name) {
				t.Errorf("%s judges the events of a task by itself: ask package model/verdict/exits", f.at(n))
			}
		}
	}
}

// asksRole reports whether an expression tests for the meta key of a database or a Compose service.
func asksRole(e *ast.BinaryExpr) bool {
	index, isIndex := e.X.(*ast.IndexExpr)
	text, isText := e.Y.(*ast.BasicLit)
	if !isIndex || !isText || text.Value != `""` {
		return false
	}
	key, ok := index.Index.(*ast.SelectorExpr)
	return ok && (key.Sel.Name == "MetaDatabase" || key.Sel.Name == "MetaSearch")
}

func TestOnlyTheVerdictsTellRoles(t *testing.T) {
	for _, f := range productFiles(t) {
		if f.within("model", "fsm") {
			continue
		}
		for n := range ast.Preorder(f.File) {
			if e, ok := n.(*ast.BinaryExpr); ok && asksRole(e) {
				t.Errorf("%s tells a job's role by itself: ask package model/verdict", f.at(n))
			}
		}
	}
}
