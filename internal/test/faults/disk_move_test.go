package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

// TestMovingDiskWaitsForItsNode cuts a draining node off while its instance is stopping.
func TestMovingDiskWaitsForItsNode(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s, servers, clients := cluster(t)
	server := servers[0]
	seen, gate := filepath.Join(s.Dir(), "seen"), filepath.Join(s.Dir(), "gate")
	script := fmt.Sprintf("echo start >>local/starts; cp local/starts %s; trap '' TERM; until [ -e %s ]; do sleep 0.05; done; rm %[2]s", seen, gate)
	job := s.Script("cache", model.JobTypeService, "raw_exec", 1, script)
	g := job.TaskGroups[0]
	g.EphemeralDisk.Migrate = true
	g.Tasks[0].KillSignal, g.Tasks[0].KillTimeout = "SIGTERM", 30*time.Second
	server.Register(job)
	nodes := server.AwaitRunning("cache", 1)
	from := clients[slices.IndexFunc(clients, func(a *Agent) bool { return nodes[a.Name] == 1 })]

	awaitStarts := func(want int) {
		s.Await(fmt.Sprintf("the disk has %d starts", want), Patience, func() error {
			if text, _ := os.ReadFile(seen); strings.Count(string(text), "start") != want {
				status, _ := server.CLI("job", "status", "cache")
				return fmt.Errorf("it has %q:\n%s", text, status)
			}
			return nil
		})
	}
	awaitOutput := func(words string, args ...string) {
		s.Await("steppe says "+words, Patience, func() error {
			if out, err := server.CLI(args...); !strings.Contains(out, words) {
				return fmt.Errorf("%v: %s", err, out)
			}
			return nil
		})
	}
	awaitStarts(1)
	must(server.CLI("node", "drain", "-enable", "-yes", "-detach", from.Name))
	advice := "steppe node lost " + from.Name
	awaitOutput(advice, "job", "status", "cache")
	s.Cut(from)
	awaitOutput("was lost", "job", "status", "cache")
	awaitOutput(advice, "job", "status", "cache")

	if err := os.WriteFile(gate, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	s.Heal(from)
	awaitStarts(2)
}
