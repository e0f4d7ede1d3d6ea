// Package deptest holds the import rules of the house as data, each ban with
// its reason, and checks them against the source.
package deptest

import (
	"encoding/json"
	"io"
	"os/exec"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/subpath"
)

const module = "github.com/steppe-project/steppe/"

// rule bans imports from the packages below a folder ("" suffix: that one only;
// "/..." : all below). Tests are not bound.
type rule struct {
	pkgs   string
	but    string   // packages with rules of their own
	ban    []string // prefixes; ours without the module path
	except []string
	only   []string // of ours: nothing else but these
	why    string
}

var rules = []rule{
	{pkgs: "model/...", ban: []string{"context", "sync", "net", "os", "log", "math/rand", "io/fs"}, only: []string{"model"},
		except: []string{"net/netip"}, why: "the words of the domain are pure: no clock, no dice, no input or output"},
	{pkgs: "model", only: []string{"model/feature", "model/tenancy/footprint"},
		why: "apply uses it, so it must not depend on a machine's time zones as model/cron does"},
	{pkgs: "model/tenancy", ban: []string{"time"}, why: "who may ask for how much is decided in apply"},
	{pkgs: "model/feature", ban: []string{"context", "sync", "net", "os", "log", "math/rand", "io/fs", "time"}, only: []string{"-"},
		why: "the state machine goes by it, and the CLI shows it"},
	{pkgs: "agent/consensus/autopilot", only: []string{"model", "agent/consensus"}, why: "who votes is decided from what it is told"},
	{pkgs: "plugins", only: []string{"-"}, why: "a third party implements it and must not pull in the house"},
	{pkgs: "sched/...", only: []string{"model", "sched"}, ban: []string{"context", "log", "log/slog", "os", "net", "sync",
		"crypto/rand", "math/rand", "github.com/google/uuid", "github.com/hashicorp/go-memdb"},
		except: []string{"math/rand/v2"}, why: "a decision is a function of its arguments"},
	{pkgs: "fsm/...", only: []string{"model", "fsm"}, ban: []string{"model/cron", "model/rules", "net", "os", "log", "log/slog",
		"crypto/rand", "math/rand", "github.com/google/uuid", "github.com/hashicorp/raft"},
		except: []string{"net/netip"}, why: "apply is a function of state and entry, on every server the same"},
	{pkgs: "plugins/wire", only: []string{"plugins"}, why: "the wire knows only the contract"},
	{pkgs: "plugins/proxy", only: []string{"plugins"}, why: "a client of the wire"},
	{pkgs: "plugins/serve", only: []string{"plugins"}, why: "what a driver author links"},
	{pkgs: "plugins/host", only: []string{"plugins", "internal/hclmeter"}, why: "the process host knows nothing of jobs"},
	{pkgs: "drivers/network/cni", only: []string{"plugins", "drivers/network/resolvconf", "internal/durable", "internal/keylock",
		"internal/netns", "internal/wake"}, why: "it runs inside the agent, and still knows only its contract"},
	{pkgs: "drivers/storage/csi", only: []string{"model"}, why: "CSI is its contract, and the model has the specification's nouns"},
	{pkgs: "drivers/storage/nfs", only: []string{"plugins", "model", "internal/keylock"},
		why: "it runs inside the agent, and reads a share's name as admission does"},
	{pkgs: "drivers/storage/backup", only: []string{"drivers/storage/tree", "internal/durable", "internal/textfile"},
		why: "backups are read where there is no cluster"},
	{pkgs: "drivers/storage/postgres", only: []string{"drivers/storage/backup", "drivers/storage/tree", "internal/postgres"},
		why: "it knows a server's files, and nothing of volumes"},
	{pkgs: "drivers/storage/mirror", only: []string{"drivers/storage/tree", "internal/durable"}, why: "it copies trees, and knows nothing of volumes"},
	{pkgs: "drivers/storage/btrfs", only: []string{"drivers/storage/tree", "internal/durable", "internal/keylock"},
		why: "it runs inside the agent, and knows only files and mounts"},
	{pkgs: "drivers/storage/host", only: []string{"plugins", "drivers/storage/btrfs", "internal/durable"},
		why: "it knows its contract, and unmounts the images of a volume that it deletes"},
	{pkgs: "drivers/storage/archive", only: []string{"drivers/storage/tree", "drivers/storage/untar", "internal/compressed"}, why: "it knows tar and trees"},
	{pkgs: "drivers/cri", only: []string{"plugins", "model/tenancy/footprint", "drivers/container", "drivers/cri", "drivers/entry", "drivers/shim",
		"drivers/storage/archive", "drivers/storage/tree", "internal/durable", "internal/keylock", "internal/memtrim", "internal/wake"},
		why: "it extends the container driver"},
	{pkgs: "drivers/device/...", only: []string{"plugins", "model/devicename"}, why: "devices have the names that job files use"},
	{pkgs: "drivers/...",
		but: "drivers/storage/archive drivers/storage/mirror drivers/storage/btrfs drivers/storage/host drivers/storage/backup " +
			"drivers/storage/postgres drivers/cri drivers/network/cni drivers/storage/csi drivers/storage/nfs drivers/device/cdi drivers/device/kubelet",
		only: []string{"plugins", "model/tenancy/footprint", "model/images/signing", "internal/keylock", "internal/netns", "internal/durable", "internal/ipnet",
			"internal/peercred", "internal/sockpath", "drivers/shim", "drivers/entry", "drivers/oci", "drivers/container/image", "drivers/network/firewall",
			"drivers/network/vip", "drivers/network/tunnel", "drivers/network/dns", "drivers/network/nat64",
			"drivers/network/resolvconf", "drivers/storage/tree", "drivers/storage/untar", "internal/idrange", "internal/thread", "internal/wake",
			"internal/cnb", "internal/compressed", "internal/topdomain", "model/images"},
		why: "drivers know their contract and the OS, not the house and not one another"},
	{pkgs: "api/...", only: []string{"model", "api", "internal/textfile", "internal/hclmeter", "internal/hcltree", "internal/dockerfile", "internal/envfile",
		"internal/confine"},
		ban: []string{"github.com/hashicorp/go-memdb", "google.golang.org/grpc"}, why: "the public SDK speaks model over HTTP"},
	{pkgs: "internal/...", only: []string{"model", "internal"}, why: "it holds small libraries; what uses the API or drivers belongs in engine"},
	{pkgs: "internal/subpath", only: []string{"-"}, ban: []string{"os", "io", "path/filepath"}, why: "the pure core imports it"},
	{pkgs: "internal/seq", only: []string{"-"}, ban: []string{"os", "io", "time", "sync"}, why: "the pure core imports it"},
	{pkgs: "internal/optional", only: []string{"-"}, ban: []string{"os", "io", "time"}, why: "the pure core imports it"},
	{pkgs: "internal/lazy", only: []string{"-"}, ban: []string{"os", "io", "time"}, why: "the pure core imports it"},
	{pkgs: "internal/errtext", only: []string{"-"}, ban: []string{"os", "io", "time"}, why: "the pure core imports it"},
	{pkgs: "internal/hint", only: []string{"-"}, ban: []string{"os", "io", "time"}, why: "every floor may import it"},
	{pkgs: "internal/typo", only: []string{"-"}, ban: []string{"os", "io", "time"}, why: "every floor may import it"},
	{pkgs: "internal/hclmeter", only: []string{"-"}, why: "the SDK and the plugin host evaluate HCL through it"},
	{pkgs: "engine/apply/...", only: []string{"model", "api", "agent/jobcheck", "engine", "internal"},
		ban: []string{"flag", "log", "golang.org/x/term", "github.com/mattn/go-isatty"}, why: "the engine of apply knows no terminal"},
	{pkgs: "engine/deploy", only: []string{"model", "api", "engine", "internal"}, ban: []string{"flag", "log"}, why: "the engine of deploy knows no terminal"},
	{pkgs: "engine/export", only: []string{"model", "api", "agent/render", "internal"}, ban: []string{"flag", "log"}, why: "it reads an app through the API"},
	{pkgs: "engine/upload", only: []string{"model", "api"}, why: "the HTTP API and the command line share it"},
	{pkgs: "internal/textfile", only: []string{"-"}, why: "the SDK and the configuration read files through it"},
	{pkgs: "agent/render", only: []string{"model"}, ban: []string{"os", "net"}, why: "a template sees only its input"},
	{pkgs: "agent/jobcheck", only: []string{"model", "plugins", "drivers", "agent/render"}, why: "the CLI and the HTTP API ask it, and it needs no agent"},
	{pkgs: "agent/config", only: []string{"internal/textfile", "internal/hclmeter", "internal/hcltree", "internal/ipnet", "model", "plugins"},
		why: "configuration is read by others, not the other way round"},
	{pkgs: "agent/rpc/...", only: []string{"model", "agent/rpc", "internal/wake"}, why: "transport carries messages and knows nobody who sends them"},
	{pkgs: "agent/answers", only: []string{"model", "agent/rpc", "internal/keylock", "internal/memlimit"}, why: "it counts bytes for all APIs, and knows none"},
	{pkgs: "agent/consensus", only: []string{"model", "fsm", "internal", "agent/consensus/diskspace", "agent/consensus/checksum",
		"agent/consensus/segments", "agent/consensus/logstore"}, why: "the raft host replicates bytes"},
	{pkgs: "agent/consensus/segments", only: []string{"internal/durable", "agent/consensus/checksum"}, why: "files know nothing of what is in them"},
	{pkgs: "agent/consensus/logstore", only: []string{"internal/durable", "agent/consensus/checksum", "agent/consensus/segments"},
		why: "a log is stored and copied as it is"},
	{pkgs: "agent/gossip", only: []string{"model", "internal"}, why: "membership is a fact, not a decision"},
	{pkgs: "agent/admin", only: []string{"api", "model", "internal/peercred", "internal/sockpath"}, why: "the agent and the commands on its machine share it"},
	{pkgs: "agent/keyring", only: []string{"model"}, why: "keys are kept for whoever encrypts"},
	{pkgs: "agent/trust", only: []string{"model", "agent/rpc", "internal/durable"}, why: "the agent and steppe join share it"},
	{pkgs: "agent/loop", only: []string{"model", "fsm"}, why: "the runner knows components by their interface"},
	{pkgs: "agent/server/storage/backups", only: []string{"model", "fsm", "agent/rpc", "agent/loop", "agent/server", "agent/consensus",
		"agent/gossip", "internal", "drivers/storage/backup", "drivers/storage/tree"},
		why: "the leader alone reaches the address of backups"},
	{pkgs: "agent/server/apps/gitwatch", only: []string{"model", "fsm", "agent/rpc", "agent/loop", "agent/server", "internal",
		"api", "engine/git", "engine/upload"}, why: "it parses no file of a repository: the process of an upload does"},
	{pkgs: "agent/server/...", but: "agent/server/storage/backups agent/server/apps/gitwatch", only: []string{"model", "fsm", "sched", "agent/rpc",
		"agent/loop", "agent/mask", "agent/answers", "agent/ingress/pass", "api/convert/manifest",
		"agent/server", "agent/consensus", "agent/gossip", "agent/keyring", "agent/trust", "internal"}, why: "siblings on floor 4 never import one another"},
	{pkgs: "agent/client/...", only: []string{"model", "plugins", "drivers", "agent/rpc", "agent/render", "agent/client", "agent/ingress", "internal",
		"engine/build/builder", "engine/build/cache"},
		why: "siblings on floor 4 never import one another"},
	{pkgs: "agent/ingress", only: []string{"model", "plugins", "agent/ingress/proxy", "drivers/shim/cgroup", "internal"},
		why: "the proxy's process knows only the table that it is given"},
	{pkgs: "agent/ingress/proxy", only: []string{"model", "agent/ingress/pass", "internal"}, ban: []string{"os/exec"},
		why: "it faces the internet, and knows nothing of agents or processes"},
	{pkgs: "agent/kubeapi/relay", only: []string{"model", "agent/rpc", "internal/kubestatus"},
		ban: []string{"k8s.io"}, why: "it passes bytes on, and understands none of them"},
	{pkgs: "agent/kubeapi/...", only: []string{"model", "fsm/state", "api/convert", "api/jobspec", "agent/rpc", "agent/loop",
		"agent/jobcheck", "agent/mask", "agent/answers", "agent/kubeapi", "engine/apply/workload", "internal"},
		why: "siblings on floor 4 never import one another"},
	{pkgs: "agent/httpapi", only: []string{"model", "agent/rpc", "agent/answers", "agent/jobcheck", "agent/httpapi/loginpage", "api", "website",
		"engine/upload", "internal"}, why: "siblings on floor 4 never import one another"},
	{pkgs: "command/cluster", only: []string{"model", "api", "command", "engine/poll", "internal", "packaging", "agent", "agent/admin",
		"agent/config", "agent/address", "agent/doctor", "agent/repair", "agent/trust",
		"agent/consensus/datadir", "agent/rpc/authority", "agent/rpc/port", "drivers/storage/backup"},
		why: "init, join and reset work on an agent's files"},
	{pkgs: "command/backup/...", only: []string{"model", "api", "command", "internal", "drivers/storage/backup"},
		why: "backups are also read where there is no cluster"},
	{pkgs: "agent/upgrade", only: []string{"model", "internal", "agent/admin", "agent/config", "agent/consensus/datadir", "agent/rpc/msg"},
		why: "the watchdog works without an agent"},
	{pkgs: "command/upgrade", only: []string{"model", "api", "command", "internal", "agent/admin", "agent/upgrade", "agent/rpc/msg"},
		why: "it sends orders to agents through root's socket"},
	{pkgs: "command/agent", only: []string{"model", "command", "internal", "agent", "agent/admin", "agent/config", "agent/logs", "agent/upgrade"},
		why: "it runs an agent"},
	{pkgs: "command/mcp", only: []string{"model", "api", "command", "internal", "website"}, why: "it runs commands, and searches the manual"},
	{pkgs: "command/...", but: "command/mcp command/agent command/upgrade command/cluster command/backup command/backup/source command/backup/extract",
		only: []string{"model", "api", "command", "engine", "internal", "packaging", "agent", "agent/admin", "agent/config", "agent/doctor",
			"agent/jobcheck"},
		why: "the CLI talks to the HTTP API only"},
}

// pure lists the packages without side effects that every floor may use.
var pure = []string{"internal/subpath", "internal/seq", "internal/lazy", "internal/errtext", "internal/hint", "internal/optional", "internal/typo"}

// onlyAllowed lists who may import something at all.
var onlyAllowed = map[string][]string{
	"agent": {"command/agent", "command/cluster", "sim", ""},
	"sim":   {""},

	// users' files are converted outside the agent
	"api/convert/compose":    {"engine/apply", "engine/deploy"},
	"api/convert/kubernetes": {"engine/apply", "engine/apply/workload", "agent/kubeapi/translate"},
}

type pkg struct {
	ImportPath string
	Imports    []string
}

func list(t *testing.T) []pkg {
	t.Helper()
	cmd := exec.Command("go", "list", "-json=ImportPath,Imports", "./...")
	cmd.Dir = "../../.."
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var pkgs []pkg
	dec := json.NewDecoder(strings.NewReader(string(out)))
	for {
		var p pkg
		if err := dec.Decode(&p); err == io.EOF {
			return pkgs
		} else if err != nil {
			t.Fatal(err)
		}
		pkgs = append(pkgs, p)
	}
}

func (r rule) covers(rel string) bool {
	if base, ok := strings.CutSuffix(r.pkgs, "/..."); ok {
		if base == "internal" && (subpath.Within(rel, "internal/test") || subpath.Within(rel, "internal/tools")) {
			return false
		}
		return subpath.Within(rel, base) && !contains(strings.Fields(r.but), rel)
	}
	return rel == r.pkgs
}

// core reports whether a rule is for packages that have no clock and no dice, or that third parties link.
func (r rule) core() bool {
	top, _, _ := strings.Cut(r.pkgs, "/")
	return top == "model" || top == "sched" || top == "fsm" || top == "plugins" && r.pkgs != "plugins/host"
}

func (r rule) allows(imp string) bool {
	if ours, ok := strings.CutPrefix(imp, module); ok {
		if contains(pure, ours) || ours == "internal/retry" && !r.core() {
			return true
		}
		for _, b := range r.ban {
			if subpath.Within(ours, b) {
				return false
			}
		}
		if len(r.only) == 0 {
			return true
		}
		for _, o := range r.only {
			if subpath.Within(ours, o) && (o != "agent" || ours == "agent") {
				return true
			}
		}
		return false
	}
	for _, e := range r.except {
		if imp == e {
			return true
		}
	}
	for _, b := range r.ban {
		if subpath.Within(imp, b) {
			return false
		}
	}
	return true
}

func TestImportRules(t *testing.T) {
	seen := map[string]bool{}
	for _, p := range list(t) {
		rel := strings.TrimPrefix(strings.TrimPrefix(p.ImportPath, strings.TrimSuffix(module, "/")), "/")
		for _, r := range rules {
			if !r.covers(rel) {
				continue
			}
			seen[r.pkgs] = true
			for _, imp := range p.Imports {
				if !r.allows(imp) {
					t.Errorf("%s imports %s: %s", rel, imp, r.why)
				}
			}
		}
		for _, imp := range p.Imports {
			ours, ok := strings.CutPrefix(imp, module)
			if !ok {
				continue
			}
			if who, limited := onlyAllowed[ours]; limited && !contains(who, rel) {
				t.Errorf("%s imports %s, which only %v may", rel, ours, who)
			}
		}
	}
	for _, r := range rules {
		if !seen[r.pkgs] {
			t.Errorf("rule for %s covers no package: remove or mend it", r.pkgs)
		}
	}
}

func TestNobodyImportsNomad(t *testing.T) {
	cmd := exec.Command("go", "list", "-deps", "./...")
	cmd.Dir = "../../.."
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	for _, l := range strings.Fields(string(out)) {
		if strings.HasPrefix(l, "github.com/hashicorp/nomad") {
			t.Errorf("%s is imported: Nomad's core is source-available", l)
		}
	}
}

func contains(list []string, s string) bool {
	for _, l := range list {
		if l == s {
			return true
		}
	}
	return false
}
