package server_test

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/tools/txtar"

	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
)

// withCommands runs a test in virtual time, in a directory of its own.
func withCommands(t *testing.T, test func(*testing.T)) {
	signals := make(chan os.Signal, 1) // the runtime's goroutines for signals must start outside of a bubble
	signal.Notify(signals, os.Interrupt)
	signal.Stop(signals)
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CONFIG_HOME", "")
	t.Chdir(t.TempDir())
	inVirtualTime(t, test)
}

// dnsProvider is a dns_command that keeps each record as a file beside itself.
const dnsProvider = `#!/bin/sh
mkdir -p "$0.d" && cd "$0.d"
case $1 in
list) ls ;;
add) touch "$3 $4 $5" ;;
remove) rm "$3 $4 $5" ;;
esac
`

// emptyCluster has machines, and nothing that a user has set up.
func emptyCluster(t *testing.T, servers int, memoryMB ...int64) *metered {
	m := newServed(newSite(t, servers, func(*cluster, *operations.Kind) {}))
	if err := os.WriteFile(filepath.Join(m.dir, "dns"), []byte(dnsProvider), 0o755); err != nil {
		t.Fatal(err)
	}
	m.openNetwork()
	for i, size := range memoryMB {
		m.addMachine(fmt.Sprint("m", i+1), "", size)
	}
	return m
}

// exits runs a command, and returns its standard output.
func (m *metered) exits(want int, line string) string {
	m.t.Helper()
	return m.exitsAfter("", want, line)
}

// exitsAfter is exits with a text on standard input.
func (m *metered) exitsAfter(input string, want int, line string) string {
	m.t.Helper()
	c, args := commandOf(strings.Fields(line)[1:])
	var out, messages lockedText
	if code := c.RunWith(m.client, args, strings.NewReader(input), &out, &messages); code != want && want >= 0 {
		m.t.Fatalf("%s: exit code %d, want %d:\n%s%s", line, code, want, &out.text, &messages.text)
	}
	if strings.Contains(out.text.String()+messages.text.String(), "planted") {
		m.t.Errorf("%s shows a secret:\n%s%s", line, &out.text, &messages.text)
	}
	return out.text.String()
}

func (m *metered) liveAllocs() map[string]*model.Allocation {
	live := map[string]*model.Allocation{}
	for a := range seq.Filter(m.state().Allocs(state.Range{}), func(a *model.Allocation) bool { return !a.Terminal() && a.Job.Type == model.JobTypeService }) {
		live[a.ID] = a
	}
	return live
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// textOf returns all files of a directory.
func textOf(t *testing.T, dir string) string {
	var all txtar.Archive
	err := fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(filepath.Join(dir, path))
		all.Files = append(all.Files, txtar.File{Name: path, Data: data})
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return string(txtar.Format(&all))
}

func TestExportAndApply(t *testing.T) {
	tier.CI(t)
	script, err := txtar.ParseFile("testdata/files.txtar")
	if err != nil {
		t.Fatal(err)
	}
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withCommands(t, func(t *testing.T) { testExportAndApply(t, script, seed) })
		})
	}
}

func testExportAndApply(t *testing.T, script *txtar.Archive, seed uint64) {
	for _, f := range script.Files {
		writeFile(t, f.Name, string(f.Data))
	}
	old, random := emptyCluster(t, 1, 8000), rand.New(rand.NewPCG(seed, 0))
	for line := range strings.Lines(string(script.Comment)) {
		line, isOptional := strings.CutPrefix(strings.TrimSpace(line), "? ")
		isLeftOut := isOptional && seed > 0 && random.IntN(2) == 0
		if line != "" && line[0] != '#' && !isLeftOut {
			old.succeed(line)
		}
	}
	backups := filepath.Join(old.dir, "backups")
	backupKey := regexp.MustCompile(`STEPPE-[\w-]+`).FindString(old.exits(0, "steppe backup init -node m1 "+backups))
	old.succeed("steppe backup set -keep-daily 3")
	time.Sleep(2 * time.Minute)
	running := seq.SortedKeys(old.liveAllocs())
	old.exits(0, "steppe export first")
	first := textOf(t, "first")
	if strings.Contains(first, "planted") {
		t.Errorf("a secret is exported in clear:\n%s", first)
	}
	for _, kind := range kinds.All {
		if !strings.Contains(first, "\n"+kind.Name+" ") {
			t.Errorf("the export has no %s block: add its command to testdata/files.txtar", kind.Name)
		}
	}
	old.exits(0, "steppe plan first")
	old.exits(0, "steppe apply -prune first")
	time.Sleep(time.Minute)
	if now := seq.SortedKeys(old.liveAllocs()); !slices.Equal(now, running) {
		t.Errorf("adopting has changed the instances from %v to %v", running, now)
	}
	old.exits(255, "steppe plan first/crew/api.job.hcl -set crew")
	if _, err := os.Stat("first/default/nightly.job.hcl"); err == nil { // it has a sealed value
		old.exits(255, "steppe plan first/default/nightly.job.hcl")
		old.exits(1, "steppe job run first/default/nightly.job.hcl")
	}
	old.exits(0, "steppe plan first/set.hcl first/crew first/default")
	old.exits(0, "steppe export again")
	old.exits(0, "steppe var key export variables.key")

	fresh := emptyCluster(t, 1, 8000)
	fresh.exits(255, "steppe plan first")
	fresh.exits(0, "steppe var key import variables.key")
	fresh.exits(1, "steppe plan first")
	fresh.exits(1, "steppe apply first") // only a command may take the backups from the old cluster
	fresh.exitsAfter(backupKey, 0, "steppe backup init -key-file - -take-over -node m1 "+backups)
	fresh.exits(0, "steppe apply first")
	fresh.exits(0, "steppe plan first")
	fresh.exits(0, "steppe export second")
	for _, dir := range []string{"again", "second"} {
		if text := textOf(t, dir); text != first {
			t.Errorf("the export %q differs:\n%s\nThe first was:\n%s", dir, text, first)
		}
	}
	if have := len(fresh.liveAllocs()); have != len(running) {
		t.Errorf("the new cluster runs %d instances, want %d", have, len(running))
	}
	if got := fresh.exits(0, "steppe var get -namespace crew -template {{.Items.password|len}} shared/smtp"); strings.TrimSpace(got) != "16" {
		t.Errorf("the secret has the length %s, want 16", got)
	}
	checkSecondDay(fresh)
}

// checkSecondDay changes the cluster of testdata/files.txtar through a copy of its export.
func checkSecondDay(m *metered) {
	if err := os.CopyFS("day2", os.DirFS("first")); err != nil {
		m.t.Fatal(err)
	}
	// A new secret for an app with a job file is a release.
	text, _ := os.ReadFile("day2/crew/blog.hcl")
	text = regexp.MustCompile(`stopped += true`).ReplaceAll(text, nil)
	writeFile(m.t, "day2/crew/blog.hcl", regexp.MustCompile(`"sealed:.*"`).ReplaceAllString(string(text), `"planted-anew"`))
	if effects := m.plan("day2").Effects; len(foretold(effects)) == 0 {
		m.t.Errorf("a new secret replaces no instance: %+v", effects)
	}
	m.comesTrue("day2")

	writeFile(m.t, "day2/typo.hcl", `ap "typo" {}`)
	m.exits(255, "steppe plan day2")
	os.Remove("day2/typo.hcl")

	// A Compose file does not hide the folders beside it.
	writeFile(m.t, "day2/compose.yaml", "services: {extra: {image: 'extra:1', mem_limit: 16m}}\n")
	if plan := m.exits(1, "steppe plan -prune day2"); strings.Contains(plan, "remove") {
		m.t.Errorf("the plan removes something:\n%s", plan)
	}
	m.comesTrue("-prune day2")

	// Kubernetes objects belong to the named set, down to the last one.
	writeFile(m.t, "own/set.hcl", "set \"own\" {}\nvar \"own\" {\n items { k = \"v\" }\n}\n")
	writeFile(m.t, "own/map.yaml", "{apiVersion: v1, kind: ConfigMap, metadata: {name: own}, data: {k: v}}\n")
	m.exits(0, "steppe apply own")
	os.Remove("own/map.yaml")
	if steps := m.exits(0, "steppe apply -prune own"); !strings.Contains(steps, "remove") {
		m.t.Errorf("the last manifest's object stays:\n%s", steps)
	}

	m.succeed("steppe job stop -namespace crew blog")
	m.exits(0, "steppe export stopped")
	m.exits(0, "steppe apply -prune stopped")
	if m.state().Job("crew", "blog") == nil {
		m.t.Error("an export has pruned a stopped app")
	}
}

func TestTheGuideToFiles(t *testing.T) {
	page, err := os.ReadFile("../../website/docs/files.md")
	if err != nil {
		t.Fatal(err)
	}
	example := regexp.MustCompile("(?s)```hcl\n(.*?)```").FindStringSubmatch(string(page))[1]
	withCommands(t, func(t *testing.T) {
		m := emptyCluster(t, 1, 8000)
		writeFile(t, "cluster/all.hcl", example)
		m.exits(1, "steppe plan cluster")
		m.exits(0, "steppe apply cluster")
		if running := len(m.liveAllocs()); running != 3 {
			t.Errorf("%d instances run, want 3", running)
		}
		writeFile(t, "windows/all.hcl", "\ufeff"+strings.ReplaceAll(example, "\n", "\r\n"))
		m.exits(0, "steppe plan windows")

		m.succeed("steppe env set -namespace shop web MODE=maintenance")
		if plan := m.exits(1, "steppe plan cluster"); !strings.Contains(plan, `+/- env.MODE = "maintenance" => "normal"`) {
			t.Errorf("the plan lacks the setting:\n%s", plan)
		}
		m.exits(0, "steppe apply cluster")
		m.exits(0, "steppe plan cluster")

		other := strings.Replace(example, `uses "orders"`, `uses "second"`, 1) + "database \"second\" {\n namespace = \"shop\"\n engine = \"postgres\"\n}\n"
		writeFile(t, "cluster/all.hcl", other)
		if plan := m.exits(1, "steppe plan cluster"); !regexp.MustCompile(`What follows:(?s).*web.* restart`).MatchString(plan) {
			t.Errorf("the plan lacks the restart for another database:\n%s", plan)
		}
		m.comesTrue("cluster")

		writeFile(t, "cluster/all.hcl", example[:strings.Index(example, "role ")])
		m.exits(0, "steppe apply -prune cluster")
		if snap := m.state(); snap.Job("shop", "web") != nil || snap.ACLRoleNamed("shop") != nil || snap.Job("shop", "orders") == nil {
			t.Error("want the app and the role pruned, and the database kept")
		}
	})
}

func appBlock(name string, count, memoryMB int, code string) string {
	return fmt.Sprintf("app %q {\n image = \"app:1\"\n count = %d\n memory = %d\n env { CODE = %q }\n}\n", name, count, memoryMB, code)
}

func TestARefusedChangeWritesNothing(t *testing.T) {
	withCommands(t, func(t *testing.T) {
		m := emptyCluster(t, 1, 8000)
		good := "set \"all\" {}\nnamespace \"a\" {}\nvar \"v\" {\n items { k = \"planted\" }\n}\n" + appBlock("first", 1, 32, "a")
		for _, bad := range []string{
			`role "r" { policies = [] }`,
			`namespace "z" { quota = "missing" }`,
			"app \"z\" {\n image = \"app:1\"\n uses \"missing\" {}\n}",
			"app \"z\" {\n image = \"app:1\"\n secrets { A = \"sealed:planted\" }\n}",
			"app \"z\" {\n image = \"app:1\"\n secrets = \"planted\"\n}",
			"app \"y\" {\n image = \"app:1\"\n domain \"z.test\" {}\n}\napp \"z\" {\n image = \"app:1\"\n domain \"z.test\" {}\n}",
			"quota \"q\" {\n limit {\n region_limit { count = 1 }\n }\n}\nnamespace \"default\" { quota = \"q\" }\n" + appBlock("z", 1, 32, "a"),
			appBlock("first", 2, 32, "a"),
			"app \"z\" {\n image = \"app:1\"\n env { DB_PASSWORD = \"planted\" }\n}",
			`volume "z" { nodes = ["missing"] }`,
			"volume \"z\" {\n nfs = \"nas:/z\"\n standby = true\n}",
			`node "m1" { node_pool = "all" }`,
		} {
			writeFile(t, "cluster/all.hcl", good+bad+"\n")
			m.exits(255, "steppe plan cluster")
			m.exits(1, "steppe apply cluster")
			if snap := m.state(); snap.Namespace("a") != nil || snap.Job("default", "first") != nil || snap.Variable("default", "v") != nil {
				t.Fatalf("a part is written beside:\n%s", bad)
			}
		}
		writeFile(t, "cluster/all.hcl", "database \"d\" { engine = \"none\" }\napp \"z\" {\n image = \"app:1\"\n uses \"d\" {}\n}")
		if refusal := m.exits(255, "steppe plan -json cluster"); strings.Contains(refusal, "app z") {
			t.Errorf("a refused database gives a second error:\n%s", refusal)
		}
		writeFile(t, "cluster/all.hcl", good)
		digest := m.plan("cluster").Digest
		writeFile(t, "edited/all.hcl", strings.Replace(good, "planted", "planted anew", 1))
		m.exits(1, "steppe apply -plan "+digest+" edited")
		m.exits(1, "steppe apply -plan= cluster")
		m.succeed("steppe namespace apply -description other a")
		m.exits(1, "steppe apply -plan "+digest+" cluster")
		m.exits(0, "steppe apply -plan "+m.plan("cluster").Digest+" cluster")
	})
}

func (m *metered) plan(args string) (result api.ApplyResult) {
	if err := json.Unmarshal([]byte(m.exits(-1, "steppe plan -json "+args)), &result); err != nil || len(result.Problems) > 0 {
		m.t.Fatalf("plan %s: %v %v", args, err, result.Problems)
	}
	return result
}
