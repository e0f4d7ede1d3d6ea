package server_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/tools/txtar"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/kinds"
)

// withProjects runs a test beside the directory "home" of testdata/projects.txtar.
func withProjects(t *testing.T, test func(*testing.T, *metered)) {
	files, err := txtar.ParseFile("testdata/projects.txtar")
	if err != nil {
		t.Fatal(err)
	}
	withCommands(t, func(t *testing.T) {
		for _, f := range files.Files {
			writeFile(t, filepath.Join("home", f.Name), string(f.Data))
		}
		test(t, emptyCluster(t, 1, 8000))
	})
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func edit(t *testing.T, path, old, new string) {
	t.Helper()
	writeFile(t, path, strings.Replace(readFile(t, path), old, new, 1))
}

func (m *metered) api() *api.Client {
	client, err := api.New(m.client)
	if err != nil {
		m.t.Fatal(err)
	}
	return client
}

func (m *metered) jobIDs() (ids []string) {
	for job := range m.state().Jobs(state.Range{}) {
		ids = append(ids, job.Namespace+"/"+job.ID)
	}
	return ids
}

// rebuilds exports a cluster, and checks that the files adopt it, and make another like it. It returns their texts.
func (m *metered) rebuilds() string {
	m.t.Helper()
	running := seq.SortedKeys(m.liveAllocs())
	m.exits(0, "steppe export first")
	first := textOf(m.t, "first")
	if strings.Contains(first, "planted") {
		m.t.Errorf("a secret is exported in clear:\n%s", first)
	}
	m.exits(0, "steppe plan -prune first")
	m.exits(0, "steppe apply -prune first")
	time.Sleep(time.Minute)
	if now := seq.SortedKeys(m.liveAllocs()); !slices.Equal(now, running) {
		m.t.Errorf("adopting has changed the instances from %v to %v", running, now)
	}
	m.exits(0, "steppe export again")
	m.exits(0, "steppe var key export variables.key")

	fresh := emptyCluster(m.t, 1, 8000)
	fresh.exits(0, "steppe var key import variables.key")
	fresh.exits(0, "steppe apply first")
	fresh.exits(0, "steppe plan first")
	fresh.exits(0, "steppe export second")
	for _, dir := range []string{"again", "second"} {
		if text := textOf(m.t, dir); text != first {
			m.t.Errorf("the export %q differs:\n%s\nThe first was:\n%s", dir, text, first)
		}
	}
	if have := len(fresh.liveAllocs()); have != len(running) {
		m.t.Errorf("the new cluster runs %d instances, want %d", have, len(running))
	}
	return first
}

func TestProjectsInFolders(t *testing.T) {
	withProjects(t, func(t *testing.T, m *metered) {
		m.comesTrue("home")
		want := []string{"default/blog-db", "default/db", "default/web", "default/wiki-db", "default/wiki-web", "shop/api", "shop/web"}
		if have := m.jobIDs(); !slices.Equal(have, want) {
			t.Fatalf("the jobs are %v, want %v", have, want)
		}
		m.exits(0, "steppe plan home")
		m.exits(0, "steppe validate home")
		m.exits(255, "steppe plan home/stacks")
		m.exits(255, "steppe plan home/shop/till")

		// A refused project leaves the others as they are.
		edit(t, "home/stacks/wiki/.env", "TAG=1", "TAG=2")
		edit(t, "home/shop/till/app.hcl", `"shop"`, `"missing"`)
		m.exits(1, "steppe apply home")
		if m.state().Job("default", "wiki-web").Version != 0 {
			t.Error("a part of a refused change is written")
		}
		edit(t, "home/shop/till/app.hcl", `"missing"`, `"shop"`)
		m.comesTrue("home")

		// Another set changes neither a project nor a Kubernetes object of this one.
		for _, name := range []string{"shop/api.yaml", "stacks/blog/docker-compose.yml"} {
			os.RemoveAll("rival")
			writeFile(t, "rival/set.hcl", `set "rival" {}`)
			writeFile(t, "rival/"+name, strings.Replace(readFile(t, "home/"+name), ":1", ":2", 1))
			if refusal := m.exits(255, "steppe plan -json rival"); !strings.Contains(refusal, "belongs to the set home") {
				t.Errorf("%s is refused with:\n%s", name, refusal)
			}
		}

		writeFile(t, "home/other/blog/compose.yaml", "services: {web: {image: 'blog:2'}}\n")
		m.exits(255, "steppe plan home")
		os.RemoveAll("home/other")

		writeFile(t, "home/other/docker-compose-prod.yml", "services: {web: {image: 'other:1'}}\n")
		m.exits(255, "steppe plan home")
		os.RemoveAll("home/other")

		// A project that is moved into another's folder is not pruned, and one whose folder is renamed keeps its namespace.
		for from, to := range map[string]string{"home/stacks/blog": "home/stacks/wiki/blog", "home/shop/till": "home/shop/till2"} {
			os.Rename(from, to)
			m.exits(255, "steppe plan -prune home")
			os.Rename(to, from)
		}

		os.RemoveAll("home/stacks/blog")
		if plan := m.exits(0, "steppe plan home"); !strings.Contains(plan, "compose blog") {
			t.Errorf("the plan lacks the project that no file has:\n%s", plan)
		}
		m.comesTrue("-prune home")
		if have := m.jobIDs(); slices.Contains(have, "default/web") || len(have) != len(want)-2 {
			t.Errorf("after pruning a project, the jobs are %v", have)
		}
	})
}

func TestConvertedFilesComeBack(t *testing.T) {
	withProjects(t, func(t *testing.T, m *metered) {
		m.exits(0, "steppe apply home")
		first := m.rebuilds()
		for _, name := range []string{"stacks/wiki/compose.yaml", "stacks/wiki/conf/site.conf", "shop/till/app.hcl", "shop/api.yaml"} {
			if readFile(t, "first/"+name) != readFile(t, "home/"+name) {
				t.Errorf("%s is not as it was written:\n%s", name, first)
			}
		}
		blog := readFile(t, "first/stacks/blog/docker-compose.yml")
		if !strings.Contains(blog, "image: postgres:17") || !strings.Contains(blog, "POSTGRES_PASSWORD=sealed:") {
			t.Errorf("want only the password sealed:\n%s", blog)
		}
		if strings.Contains(first, "CLOUD_KEY") || strings.Contains(first, ".job.hcl") || strings.Contains(first, "\nvar ") {
			t.Errorf("the export has more than the files need:\n%s", first)
		}

		// A value may have any character, and no plan shows it.
		const value = "planted #'\"$x\nsecond: line"
		sealed := strings.TrimSpace(m.exitsAfter(value, 0, "steppe seal compose wiki"))
		edit(t, "first/stacks/wiki/compose.yaml", "environment:\n      MODE: normal", "command: [run, "+sealed+"]\n    environment:\n      MODE: "+sealed)
		m.exits(1, "steppe plan first")
		m.exits(1, "steppe plan -json first")
		m.exits(0, "steppe apply first")
		if v, _, err := m.api().Variables().Get(t.Context(), "nomad/jobs/wiki-web", nil); err != nil || v.Items["MODE"] != value {
			t.Errorf("the sealed variable is not stored as a secret: %v", err)
		}
		edit(t, "first/stacks/blog/docker-compose.yml", "image: blog:1", "image: blog:1\n    environment: {A: "+sealed+"}")
		m.exits(255, "steppe plan first")

		// A project that no longer runs from its files is made anew.
		m.succeed("steppe job revert wiki-web 0")
		m.exits(0, "steppe export later")
		if later := textOf(t, "later"); strings.Contains(later, "The wiki") || !strings.Contains(later, "wiki-web.job.hcl") {
			t.Errorf("want the reverted project as jobs:\n%s", later)
		}
		m.exits(0, "steppe plan later")
		m.exits(1, "steppe export first") // it would have the project twice
		if text := textOf(t, "first"); strings.Contains(text, ".job.hcl") {
			t.Errorf("a refused export has written:\n%s", text)
		}

		// The block of a stopped app is made anew, or it would start that.
		m.succeed("steppe app stop -namespace shop till")
		m.exits(0, "steppe export stopped")
		m.exits(0, "steppe plan stopped")
	})
}

func TestFilesWithoutASetComeBack(t *testing.T) {
	withProjects(t, func(t *testing.T, m *metered) {
		m.exits(0, "steppe apply home/stacks/wiki")
		m.succeed("steppe env set wiki/web EXTRA=1")
		m.exits(0, "steppe apply -set api home/shop/api.yaml home/shop/secret.yaml")
		m.exits(0, "steppe apply -namespace shop home/stacks/blog")
		m.exits(255, "steppe plan -json "+writeSecret(t))
		writeFile(t, "more/all.yaml", "{apiVersion: v1, kind: ConfigMap, metadata: {name: c}, data: {port: '80', password: planted-six}}\n---\n"+
			"{apiVersion: v1, kind: ServiceAccount, metadata: {name: robot}}\n")
		m.exits(0, "steppe apply -namespace shop more")
		first := m.rebuilds()
		for _, want := range []string{
			"-- default/wiki/compose.yaml --\n# The wiki.", "-- shop/blog/app.hcl --", "-- shop/api.yaml --\n# The API.", `port: "80"`,
		} {
			if !strings.Contains(first, want) {
				t.Errorf("the export lacks %q:\n%s", want, first)
			}
		}
	})
}

func writeSecret(t *testing.T) string {
	writeFile(t, "alias/secret.yaml", "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\nstringData:\n  key: *planted\n")
	return "alias"
}

// A team writes what the cluster keeps of its files, and an operator applies their export.
func TestStoredFilesStayInTheirFolder(t *testing.T) {
	withCommands(t, func(t *testing.T) {
		m := emptyCluster(t, 1, 8000)
		const plain = "services: {web: {image: 'web:1', mem_limit: 16m}}\n"
		writeFile(t, "site/compose.yaml", plain)
		m.exits(0, "steppe apply site")
		for i, files := range [][]kinds.File{
			{{Name: "compose.yaml", Text: plain}, {Name: "more.hcl", Text: `policy "all" { rules = "" }`}},
			{{Name: "compose.yaml", Text: plain}, {Name: "../../outside", Text: "x"}},
			{{Name: "compose.yaml", Text: plain}, {Name: ".git/config", Text: "x"}},
			{{Name: "compose.yaml", Text: strings.Replace(plain, "16m", "16m, env_file: [{path: /no/such.env, required: false}]", 1)}},
			{{Name: "compose.yaml", Text: strings.Replace(plain, "16m", "16m, build: ..", 1)}},
		} {
			source := kinds.Source{Key: kinds.Key{Kind: kinds.KindCompose, Namespace: "default", Name: "site"}, Files: files}
			if _, err := m.api().Declared().Apply(t.Context(), &api.Change{Sources: []kinds.Source{source}}, nil); err != nil {
				t.Fatal(err)
			}
			os.RemoveAll("out")
			m.exits(0, "steppe export out")
			if text := textOf(t, "out"); strings.Contains(text, "compose.yaml --") || !strings.Contains(text, "web.job.hcl") {
				t.Errorf("case %d: want the project as a job:\n%s", i, text)
			}
		}
	})
}

func TestTheFilesOfDeletedObjectsAreForgotten(t *testing.T) {
	withProjects(t, func(t *testing.T, m *metered) {
		m.exits(0, "steppe apply home")
		before := m.state().Count(state.TableDeclared)
		m.succeed("steppe app delete -yes wiki")
		time.Sleep(61 * time.Minute)
		wiki := kinds.Key{Kind: kinds.KindCompose, Namespace: "default", Name: "wiki"}
		if now := m.state().Count(state.TableDeclared); m.state().Declared(wiki) != nil || now != before-1 {
			t.Errorf("%d of %d records are left, and the project's is %v", now, before, m.state().Declared(wiki))
		}
	})
}

func TestAdoptedManifestsLeaveTheirOldSet(t *testing.T) {
	withProjects(t, func(t *testing.T, m *metered) {
		const kept = "{apiVersion: v1, kind: ConfigMap, metadata: {name: kept}, data: {a: b}}\n"
		writeFile(t, "old/kept.yaml", kept)
		for _, name := range []string{"api.yaml", "secret.yaml"} {
			writeFile(t, "old/"+name, strings.ReplaceAll(readFile(t, "home/shop/"+name), "namespace: shop", "namespace: default"))
		}
		m.exits(0, "steppe apply old")
		m.exits(0, "steppe export new")
		m.exits(0, "steppe apply new")
		m.exits(0, "steppe plan -prune new")

		writeFile(t, "rest/other.yaml", strings.Replace(kept, "kept", "other", 1))
		m.exits(0, "steppe apply -prune -set old rest")
		m.exits(0, "steppe plan -prune new")

		if err := os.Remove("new/default/api.yaml"); err != nil {
			t.Fatal(err)
		}
		m.exits(0, "steppe apply -prune new")
		if jobs := m.jobIDs(); len(jobs) > 0 {
			t.Errorf("%v are left", jobs)
		}
	})
}
