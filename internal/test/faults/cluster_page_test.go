package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/join"
)

// The commands of "Set up a cluster" make a cluster of three servers and a client. Only the address and the join tokens are
// filled in, and setUp gives each agent its own directories.
func TestTheClusterPage(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	r := newEmptyRepairs(t)
	page := string(must(os.ReadFile(filepath.Join(Root, "website/docs/cluster.md"))))
	var printed string // by init
	machines := 1
	for _, m := range regexp.MustCompile(`(?m)^    (?:sudo )?steppe ([^#\n]*)`).FindAllStringSubmatch(page, -1) {
		args := strings.Fields(strings.ReplaceAll(m[1], "10.0.0.1", r.server.Addr))
		switch args[0] {
		case "init":
			printed = must(r.setUp(r.server, args...))
			r.server.UseToken(regexp.MustCompile(`NOMAD_TOKEN=(\S+)`).FindStringSubmatch(printed)[1])
		case "join":
			prefix := strings.TrimSuffix(args[2], "...")
			args[2] = regexp.MustCompile(prefix + `\S+`).FindString(printed)
			for range map[string]int{"steppe-" + join.Server + "-": 2, "steppe-" + join.Client + "-": 1}[prefix] {
				machines++
				must(r.setUp(r.Agent(fmt.Sprint("m", machines), ""), args...))
			}
		case "doctor": // it judges the machine that runs the test
		default:
			r.Await("steppe "+m[1]+" lists the last server", Patience, func() error {
				if out, err := r.server.CLI(args...); err != nil || !strings.Contains(out, "m3") {
					return fmt.Errorf("%v: %s", err, out)
				}
				return nil
			})
		}
	}
	r.Await("four machines run tasks", Patience, func() error { return r.server.Nodes(4) })
	r.Await("three of them are servers", Patience, func() error {
		if peers, err := r.server.API.Cluster().RaftConfiguration(short(), nil); len(peers) != 3 {
			return fmt.Errorf("%d servers: %v", len(peers), err)
		}
		return nil
	})
}
