package httpapi

import (
	"encoding/json"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/internal/test/tier"
)

func TestMain(m *testing.M) {
	if !Main(os.Args) {
		m.Run()
	}
}

func TestOversizedRequests(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	web := serverOn(t, func(*rpc.Server) {})
	file := func(text string) string {
		body, _ := json.Marshal(parseRequest{JobHCL: text})
		return string(body)
	}
	// The evaluator's own limits do not see that every task gets a copy of the job's block.
	const inherited = `job "j" {
  secret "s" {
    config { a = [for i in range(100) : range(1000)] }
  }
  dynamic "task" {
    for_each = range(1000)
    labels   = ["t${task.value}"]
    content {}
  }
}`
	tasks := func(count int) string {
		return `{"Job": {"ID": "j", "TaskGroups": [{"Tasks": [{}` + strings.Repeat(",{}", count) + `]}]}}`
	}
	for _, c := range []struct {
		path, body string
		status     int
		want       string
	}{
		// On a busy machine the time runs out before the memory does, and that message begins with a capital.
		{"/v1/jobs/parse", file(inherited), http.StatusBadRequest, "much to evaluate"},
		{"/v1/jobs/parse", file(`job "j" {}`), http.StatusOK, `"ID":"j"`},
		{"/v1/jobs/parse", file(`job "j" { nope = 1 }`), http.StatusBadRequest, "job.hcl:1:11"},
		{"/v1/jobs", tasks(2_000_000), http.StatusRequestEntityTooLarge, "2000004 objects"},
		{"/v1/jobs", tasks(60_000), http.StatusBadRequest, "more than 32 MiB"},
		{"/v1/jobs", `{"Job": {"ID": "` + strings.Repeat("j", 1<<20) + `"}}`, http.StatusBadRequest, "too long for a name"},
	} {
		resp, got := do(t, http.MethodPut, web.URL+c.path, c.body)
		if resp.StatusCode != c.status || !strings.Contains(got, c.want) {
			t.Errorf("%.60s: %d %.200s, want %d and %q", c.body, resp.StatusCode, got, c.status, c.want)
		}
	}
}
