package chaos

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/test/faults"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

// prints runs a command that must print words, and succeed or fail.
func (c *Cluster) prints(a *faults.Agent, works bool, words string, args ...string) string {
	c.T.Helper()
	a.Env = []string{"XDG_CONFIG_HOME=" + c.Site.Dir()}
	out, err := a.CLI(args...)
	if (err == nil) != works || !strings.Contains(out, words) {
		c.T.Fatalf("steppe %s: %v, want %q in: %s", args[0], err, words, out)
	}
	return out
}

// secure secures an upgraded cluster while jobs are written and one node is down.
func (c *Cluster) secure() {
	first := c.Servers[0]
	client := c.Clients[0]
	down := c.Site.Agent("c2", clientConf(c.Servers))
	nodes := func(n int) {
		c.Site.Await("the nodes are ready", 2*faults.Patience, func() error { return first.Nodes(n) })
	}
	down.Start()
	nodes(2)
	down.Signal(syscall.SIGKILL)
	nodes(1)
	c.prints(client, true, "End that with: steppe operator secure", "status")

	// A first run was interrupted, and an agent restarts in between.
	c.Site.Await("certificates are handed out", faults.Patience, func() error {
		_, err := first.API.Cluster().Secure(context.Background(), true)
		return err
	})
	client.Signal(syscall.SIGTERM)
	client.Start()
	c.Site.Await("the client is back", faults.Patience, func() error { return client.Nodes(1) })
	plain := first.URL()
	for _, s := range c.Servers {
		s.UseToken("")
	}
	stop := c.writeAsOperator()
	defer stop()
	out := c.prints(first, true, "The client c2 was down", "operator", "secure", "-address", plain)
	stop()
	for _, a := range append(slices.Clone(c.Servers), client) {
		a.UseToken(regexp.MustCompile(`NOMAD_TOKEN=(\S+)`).FindStringSubmatch(out)[1])
	}
	c.prints(first, false, "plain http to loopback only", "status", "-address", plain)
	c.prints(client, false, "Permission denied", "status")
	c.prints(first, true, "Access control is on", "operator", "secure", "-address", plain)

	down.Start()
	line := c.prints(first, true, "steppe join", strings.Fields(regexp.MustCompile(`join-token create .*`).FindString(out))...)
	c.prints(down, true, "new certificate", append(strings.Fields(regexp.MustCompile(`join \S+ steppe-\S+`).FindString(line)), "-data-dir", down.DataDir)...)
	c.Servers[1].Signal(syscall.SIGTERM)
	c.Servers[1].Start()
	nodes(2)
}

// writeAsOperator writes through every server, with the operator's token once the command has saved one.
// No write may fail.
func (c *Cluster) writeAsOperator() (stop func()) {
	token := func() string {
		var saved struct{ Tokens map[string]string }
		text, _ := os.ReadFile(filepath.Join(c.Site.Dir(), "steppe", "credentials.json"))
		_ = json.Unmarshal(text, &saved)
		return saved.Tokens[c.Servers[0].URL()]
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for _, s := range c.Servers {
		wg.Go(func() {
			n, longest := 0, time.Duration(0)
			for ; ctx.Err() == nil; n++ {
				sent, began := token(), time.Now()
				q := &api.Query{Header: map[string][]string{"X-Nomad-Token": {sent}}}
				_, err := s.API.Put(context.Background(), "/v1/jobs", q, map[string]any{"Job": c.register(fmt.Sprint("securing-", s.Name), n)}, nil)
				if err != nil && (sent != "" || model.CodeOf(err) != model.CodeDenied) {
					c.T.Errorf("a write at %s while the cluster was secured: %v", s.Name, err)
				}
				longest = max(longest, time.Since(began))
				time.Sleep(10 * time.Millisecond)
			}
			c.T.Logf("%d writes at %s while the cluster was secured; the longest took %s", n, s.Name, longest)
		})
	}
	return func() { cancel(); wg.Wait() }
}

// A client has its certificate, and is cut off while the others move on.
func TestSecureCatchesUp(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	c := New(t, 1, 1)
	server, client := c.Servers[0], c.Clients[0]
	c.Site.Await("certificates are handed out", faults.Patience, func() error {
		out, err := server.API.Cluster().Secure(context.Background(), true)
		if err == nil && out.Agents != 2 {
			err = fmt.Errorf("%d agents", out.Agents)
		}
		return err
	})
	time.Sleep(3 * time.Second) // its first renewal would make up for what it misses
	client.Freeze()
	c.Site.Await("the node is down", faults.Patience, func() error { return server.Nodes(0) })
	out := c.prints(server, true, "Access control is on", "operator", "secure")
	server.UseToken(regexp.MustCompile(`NOMAD_TOKEN=(\S+)`).FindStringSubmatch(out)[1])
	client.Thaw()
	c.Site.Await("the node is back", faults.Patience, func() error { return server.Nodes(1) })
}
