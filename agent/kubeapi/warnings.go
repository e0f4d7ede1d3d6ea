package kubeapi

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/custom"
	"github.com/steppe-project/steppe/agent/kubeapi/translate"
	"github.com/steppe-project/steppe/agent/kubeapi/webhook"
)

// warningPause is how long a caller is spared a general warning that it has had. It outlasts the writes of a chart.
const warningPause = time.Minute

// earlyPolicy has parts of the warnings about a NetworkPolicy that lacks its pods. Helm writes policies first, so each rule would get one.
var earlyPolicy = []string{"it waits for a selected pod with a ", "allows nothing now: no group in namespace "}

// recentWarnings has the times at which this server last gave general warnings.
type recentWarnings struct {
	mu    sync.Mutex
	given map[[3]string]time.Time // by caller, namespace and text
	swept time.Time
}

// repeats reports whether a warning says something general that the caller has just heard about another object of the namespace.
// Otherwise it records the warning as given.
func (q *request) repeats(warning string) bool {
	if translate.IsGeneral(warning) {
		path, _, _ := strings.Cut(warning, ": ")
		warning = warning[strings.LastIndexByte(path, '.')+1:]
	} else if i := slices.IndexFunc(earlyPolicy, func(text string) bool { return strings.Contains(warning, text) }); i >= 0 {
		warning = earlyPolicy[i]
	} else if !strings.Contains(warning, webhook.Skipped) && !strings.HasSuffix(warning, custom.UncheckedFormat) {
		return false
	}
	key := [3]string{q.who().ID, q.namespace, warning}
	w, now := &q.told, time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.given == nil {
		w.given = map[[3]string]time.Time{}
	}
	if now.Sub(w.swept) > warningPause {
		w.swept = now
		maps.DeleteFunc(w.given, func(_ [3]string, at time.Time) bool { return now.Sub(at) > warningPause })
	}
	if now.Sub(w.given[key]) <= warningPause {
		return true
	}
	w.given[key] = now
	return false
}
