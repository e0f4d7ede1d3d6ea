package compose

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// applied converts a project for a site, and returns its jobs by id.
func applied(t *testing.T, site Site, o convert.Options, text string) map[string]*model.Job {
	t.Helper()
	r, err := Apply([]convert.Source{{Name: "c.yaml", Data: []byte(text)}}, o, func(Outline) (Site, error) { return site, nil })
	must(t, err)
	jobs := map[string]*model.Job{}
	for _, j := range r.Jobs {
		f, err := jobspec.Parse(j.ID+".hcl", j.HCL, jobspec.Options{})
		must(t, err)
		jobs[j.ID] = f.Job
	}
	return jobs
}

func outlinesOf(jobs map[string]*model.Job) []*model.JobOutline {
	return seq.Map(listOf(jobs), (*model.Job).Outline)
}

func listOf(projects ...map[string]*model.Job) (all []*model.Job) {
	for _, jobs := range projects {
		for _, id := range keys(jobs) {
			all = append(all, jobs[id])
		}
	}
	return all
}

// wantEach compares one aspect of all jobs.
func wantEach(t *testing.T, jobs map[string]*model.Job, aspect func(*model.Job) []string, want string) {
	t.Helper()
	var got []string
	for _, id := range keys(jobs) {
		got = append(got, fmt.Sprint(id, aspect(jobs[id])))
	}
	if strings.Join(got, " ") != want {
		t.Errorf("got  %s\nwant %s", strings.Join(got, " "), want)
	}
}

func volumesOf(job *model.Job) (names []string) {
	for _, v := range job.TaskGroups[0].VolumeRequests() {
		names = append(names, v.SourceFor(0))
	}
	return names
}

func TestProjectsSideBySide(t *testing.T) {
	const text = `
services:
  db: {image: db, hostname: database, networks: [%s]}
  app: {image: app, depends_on: [db], networks: [default, back]}
networks: {back: {name: back, external: true}}`
	var none convert.Options
	names := (*model.Job).ServiceNames
	blog := applied(t, Site{Name: "blog"}, none, fmt.Sprintf(text, "default"))
	wantEach(t, blog, names, "app[app] db[database database.blog_default db db.blog_default]")

	// Only this db is on the shared network. There, app stays the first project's.
	wiki := applied(t, Site{Name: "wiki", Others: outlinesOf(blog)}, none, fmt.Sprintf(text, "back"))
	const moved = "wiki-app[app.wiki_default] wiki-db[database.back database.wiki_default db.back db.wiki_default]"
	wantEach(t, wiki, names, moved)
	wantEach(t, wiki, (*model.Job).SearchDomains, "wiki-app[wiki_default back] wiki-db[wiki_default back]")
	if needs := wiki["wiki-app"].DependsOn[0].Job; needs != "wiki-db" {
		t.Errorf("wiki's app waits for %s", needs)
	}

	// The first does not change for the second, and the second keeps its names when the first is gone.
	again := applied(t, Site{Name: "blog", Own: listOf(blog), Others: outlinesOf(wiki)}, none, fmt.Sprintf(text, "default"))
	wantEach(t, again, names, "app[app] db[database database.blog_default db db.blog_default]")
	wantEach(t, applied(t, Site{Name: "wiki", Own: listOf(wiki)}, none, fmt.Sprintf(text, "back")), names, strings.Replace(moved, "[app.", "[app.back app.", 1))

	// A job file of the same set is no service's job, whatever its groups are called.
	backup := &model.Job{ID: "backup", TaskGroups: []*model.TaskGroup{{Name: "db"}}}
	wantEach(t, applied(t, Site{Name: "p", Own: []*model.Job{backup}}, none, "services: {db: {image: db}}"), names, "db[db]")

	// An alias can collide without a job.
	shop := applied(t, Site{Name: "shop", Others: outlinesOf(blog)}, none, "services: {pg: {image: db, container_name: database}}")
	wantEach(t, shop, names, "pg[database.shop_default pg]")
}

// Projects on one network do not pass a name back and forth when the first goes and returns.
func TestSharedNameSettles(t *testing.T) {
	const text = "{services: {api: {image: a, networks: [shared]}}, networks: {shared: {external: true}}}"
	apply := func(name string, own, other map[string]*model.Job) map[string]*model.Job {
		return applied(t, Site{Name: name, Own: listOf(own), Others: outlinesOf(other)}, convert.Options{}, text)
	}
	y := apply("y", apply("y", nil, apply("x", nil, nil)), nil)
	x := apply("x", nil, y)
	wantEach(t, y, (*model.Job).ServiceNames, "y-api[api.shared api.y_default]")
	if !reflect.DeepEqual(y, apply("y", y, x)) || !reflect.DeepEqual(x, apply("x", x, y)) || !reflect.DeepEqual(x, apply("x", x, nil)) {
		t.Error("unchanged files change a job")
	}
}

func TestAnonymousVolumes(t *testing.T) {
	const text = `
services:
  db: {image: db, scale: 2, volumes: [/cache]}
  listed: {image: db, volumes: ["data:/var/db/"]}
  each: {image: db, deploy: {mode: global}}
  first: {image: db, deploy: {update_config: {order: start-first}}}
volumes: {data: }`
	const want = "db[p_db.anonymous_cache[0] p_db.anonymous_var_db[0]] each[p_each.anonymous_var_db] first[] listed[p_data]"
	o := convert.Options{Volumes: func(string) ([]string, bool) { return []string{"/var/db"}, true }}
	jobs := applied(t, Site{Name: "p"}, o, text)
	wantEach(t, jobs, volumesOf, want)
	// The volumes stay when the image cannot be asked.
	wantEach(t, applied(t, Site{Name: "p", Own: listOf(jobs)}, convert.Options{}, text), volumesOf, want)
	if pathName("/a/b") == pathName("/a_b") || !model.IsVolumeName("p"+pathName("/ä "+strings.Repeat("x", 200))) {
		t.Error("paths get equal or invalid names")
	}
}

func TestAbsolutePaths(t *testing.T) {
	jobs := applied(t, Site{Name: "p"}, convert.Options{}, `
services:
  writer: {image: a, volumes: ["/srv/media/tv:/tv", "shared:/s"]}
  reader: {image: a, volumes: ["/srv/media:/media:ro"]}
  peer: {image: a, volumes: ["shared:/s"]}
  alone: {image: a, volumes: ["/etc/pihole:/etc/pihole"]}
  config: {image: a, volumes: ["/srv/conf:/conf:ro"]}
  system: {image: a, volumes: ["/proc:/p", "/sys/fs/cgroup:/s", "/run/dbus:/r", "/srv/a.sock:/a", "/etc/hosts:/h", "/:/root", "/dev/shm:/d"]}
  each: {image: a, volumes: ["/srv/logs:/l"], deploy: {mode: global}}
volumes: {shared: }`)
	wantEach(t, jobs, volumesOf, "alone[node.path_etc_pihole] config[] each[] peer[node.path_srv_media_tv p_shared] "+
		"reader[node.path_srv_media_tv] system[] writer[node.path_srv_media_tv p_shared]")

	jobs = applied(t, Site{Name: "p"}, convert.Options{}, `
services:
  a: {image: a, volumes: ["/data:/d"], deploy: {placement: {constraints: [node.hostname == a]}}}
  b: {image: a, volumes: ["/data:/d"], deploy: {placement: {constraints: [node.hostname == b]}}}`)
	if a, b := volumesOf(jobs["a"]), volumesOf(jobs["b"]); len(a) != 1 || slices.Equal(a, b) {
		t.Errorf("services on different nodes have the markers %v and %v", a, b)
	}
}

func TestReportOfLimits(t *testing.T) {
	inProject(t, nil)
	const text = `
services:
  writer: {image: a, volumes: ["/srv/media:/m"], stop_grace_period: 2h}
  reader: {image: a, volumes: ["/srv/media/tv:/m:ro"]}`
	must(t, os.WriteFile("c.yaml", []byte(text), 0o600))
	report := outcome(t, convert.Options{}, "c.yaml")
	contains(t, report, "/srv/media/tv is a path of the node where the project writes to it")
	contains(t, report, "at most an hour, unless its agent's client.max_kill_timeout is raised to 2h")
}

func TestSharedNetwork(t *testing.T) {
	inProject(t, nil)
	const base = "services:\n  vpn: {image: v, container_name: gate, ports: ['80:80'], dns: 10.0.0.1}\n  db: {image: d}\n  app:\n    image: a\n    "
	for _, c := range [][2]string{
		{"network_mode: service:vpn", `network { mode = "bridge" port "p80"`},
		{"network_mode: container:gate", `lifecycle { hook = "poststart" sidecar = false } restart { attempts = 0 mode = "fail" }`},
		{"network_mode: container:gate\n    restart: always", `lifecycle { hook = "poststart" sidecar = true }`},
		{"network_mode: container:p-db-1", "task app of job db"},
		{"network_mode: service:vpn\n    expose: [81]", "reached as vpn, gate at port 80, 81"},
		{"network_mode: service:vpn\n    depends_on: [db]", `depends_on "app-db" { job = "db"`},
		{"network_mode: service:vpn\n    environment: {TOKEN: hunter2}", `nomad/jobs/vpn/vpn/app map["TOKEN":"hunter2"]`},
		{"network_mode: service:vpn\n    ipc: service:vpn", `dns_servers = ["10.0.0.1"] ipc_mode = "group"`},
		{"network_mode: service:vpn\n    depends_on: [z]\n  z: {image: z, depends_on: [vpn]}", "it starts with vpn, which z waits for"},
		{"network_mode: service:vpn\n    scale: 2", "refused c.yaml:6: service app: network_mode"},
		{"network_mode: container:foreign", "refused c.yaml:6: service app: network_mode"},
		{"ipc: service:vpn", "refused c.yaml:6: service app: ipc"},
	} {
		must(t, os.WriteFile("c.yaml", []byte(base+c[0]+"\n"), 0o600))
		contains(t, outcome(t, convert.Options{}, "c.yaml"), c[1])
	}
}

func TestAnAliasLeadsToOneServiceUnlessItIsShared(t *testing.T) {
	inProject(t, nil)
	const networks = "\nnetworks: {a: {}, b: {}}"
	for yaml, isRefused := range map[string]bool{
		"links: ['spare:db']" + db + "}\n  spare: {image: db}":                               true,
		"links: ['db:store']" + db + "}":                                                     false,
		"networks: {a: {aliases: [x]}}" + db + ", networks: {b: {aliases: [x]}}}" + networks: true,
		"networks: {a: {aliases: [x]}}" + db + ", networks: {a: {aliases: [x]}}}" + networks: false,
		"hostname: x\n    networks: [a]" + db + ", hostname: x, networks: [b]}" + networks:   false,
		"networks: {a: {aliases: [db]}, b: {}}" + db + ", networks: {b: {}}}" + networks:     true,
	} {
		if got := convertService(t, yaml); strings.Contains(got, "choose another alias") != isRefused {
			t.Errorf("%s:\n%s", yaml, got)
		}
	}
}
