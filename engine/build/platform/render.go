package platform

import (
	"cmp"
	"io/fs"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

// renderSource is where Render's own runtimes keep the code, which is /app here.
const renderSource = "/opt/render/project/src/"

// parts has the variables that Database.Parts gives, by engine and Render's name for the property.
var parts = map[string]map[string]string{
	"postgres": {"host": "PGHOST", "port": "PGPORT", "user": "PGUSER", "password": "PGPASSWORD", "database": "PGDATABASE"},
	"valkey":   {"host": "REDIS_HOST", "port": "REDIS_PORT"},
}

func (r *reader) render(root *node) {
	root.ignore("version")
	var services, databases, groups []*node
	for _, scope := range r.renderScopes(root) {
		services = append(services, scope.get("services").items()...)
		databases = append(databases, scope.get("databases").items()...)
		groups = append(groups, scope.get("envVarGroups").items()...)
	}
	for _, group := range groups {
		group.settled = true // it has an effect only through a service
	}
	for _, n := range slices.Concat(services, databases) {
		n.ignore("name", "plan", "previewPlan", "region", "repo", "branch", "autoDeploy", "autoDeployTrigger")
	}
	web := r.chooseWeb(root, services)
	if web == nil {
		return
	}
	r.renderWeb(web)
	r.renderVariables(web, groups)
	for _, s := range services {
		switch name, sort := s.get("name").text(), s.get("type").text(); {
		case s == web, r.err != nil:
		case isCache(s):
			databases = append(databases, s)
		case sort == "cron":
			r.leave(s, "the cron job %s (see steppe cron add)", label(name))
		case sort == "worker" && codeOf(s) == codeOf(web) && startOf(s) != "":
			r.worker(s, strings.TrimPrefix(name, web.get("name").text()+"-"), startOf(s))
			r.renderVariables(s, groups)
			if build := s.get("buildCommand"); !strings.Contains(r.Build, build.text()) {
				r.leave(build, "the build command of %s, which shares the web service's image", label(name))
			}
		default:
			r.leave(s, "the service %s: deploy it as an app of its own", label(name))
		}
	}
	for _, d := range databases {
		d.ignore("databaseName", "user", "diskSizeGB")
		if name := d.get("name").text(); !slices.Contains(r.sources, name) {
			r.leave(d, "the database %s (see steppe db create)", label(name))
		}
	}
}

// renderScopes returns the places that list services. Of a project's environments, production counts, or else the first.
func (r *reader) renderScopes(root *node) []*node {
	scopes := []*node{root, root.get("ungrouped")}
	for _, project := range root.get("projects").items() {
		project.ignore("name")
		all := project.get("environments").items()
		production := slices.IndexFunc(all, func(e *node) bool { return strings.HasPrefix(strings.ToLower(e.get("name").text()), "prod") })
		for i, e := range all {
			if i == max(production, 0) {
				scopes = append(scopes, e)
			} else {
				r.leave(e, "the environment %s", label(e.get("name").text()))
			}
		}
	}
	return scopes
}

// code is what a service is built from.
type code struct{ repo, dir, context, runtime, dockerfile string }

func codeOf(s *node) code {
	c := code{
		repo: strings.TrimSuffix(s.get("repo").text(), ".git"), dir: relative(s.get("rootDir")), context: relative(s.get("dockerContext")),
		runtime: strings.ToLower(s.get("runtime").or(s.get("env")).text()), dockerfile: relative(s.get("dockerfilePath")),
	}
	if c.dockerfile == "." {
		c.dockerfile = "Dockerfile"
	}
	return c
}

func startOf(s *node) string {
	if codeOf(s).runtime == "docker" {
		return s.get("dockerCommand").text()
	}
	return s.get("startCommand").text()
}

func isCache(n *node) bool {
	return slices.Contains([]string{"redis", "keyvalue"}, n.get("type").text())
}

// chooseWeb returns the only web service that is built from this directory, or nil.
func (r *reader) chooseWeb(root *node, services []*node) *node {
	var here, named []*node
	for _, s := range services {
		switch c := codeOf(s); {
		case s.get("type").text() != "web" || c.dir != "." || c.context != "." || c.runtime == "image":
		case c.repo == "":
			here = append(here, s)
		default:
			named = append(named, s)
		}
	}
	if len(here) == 0 {
		here = named // many files name their own repository
	}
	switch len(here) {
	case 1:
		return here[0]
	case 0:
		r.leave(root, "the whole file, because it builds no web service from this directory")
	default:
		r.leave(root, "the whole file, because it builds %d web services from this directory", len(here))
	}
	root.children = nil
	return nil
}

func (r *reader) renderWeb(s *node) {
	runtime := codeOf(s).runtime
	r.Runtime, r.Static = runtimes[runtime], runtime == "static"
	if r.Runtime == "" && !r.Static && runtime != "docker" {
		r.leave(s.get("runtime").or(s.get("env")), "the unknown runtime %s", label(runtime))
	}
	if runtime == "docker" {
		r.dockerfile(s.get("dockerfilePath"))
	} else {
		r.Build = s.get("buildCommand").text()
	}
	if r.Static {
		output := s.get("staticPublishPath")
		if !output.empty() {
			r.Output = relative(output)
		}
		if !fs.ValidPath(cmp.Or(r.Output, ".")) {
			r.fail(output.line, "staticPublishPath must be a directory inside the project")
		}
		return
	}
	r.process("web", startOf(s))
	r.process("release", s.get("preDeployCommand").text())
	r.health(s.get("healthCheckPath"))
	for _, disk := range s.get("disk").items() {
		disk.ignore("name", "sizeGB")
		r.volume(r.relocate(disk.get("mountPath")))
	}
}

// relocate moves a path along with the code. Otherwise the app would write beside its volume.
func (r *reader) relocate(n *node) *node {
	if r.Runtime != "" {
		n.value = strings.ReplaceAll(n.value, renderSource, "/app/")
	}
	return n
}

// variablesOf returns a service's own variables, and then those that its groups add.
func (r *reader) variablesOf(s *node, groups []*node) []*node {
	var own, shared []*node
	groups = slices.Clone(groups)
	for _, v := range s.get("envVars").items() {
		name := v.get("fromGroup").text()
		switch i := slices.IndexFunc(groups, func(g *node) bool { return g.get("name").value == name }); {
		case name == "":
			own = append(own, v)
		case i < 0:
			r.leave(v, "the variables of the group %s (see steppe env set)", label(name))
		default:
			shared = append(shared, groups[i].get("envVars").items()...)
			groups = slices.Delete(groups, i, i+1)
		}
	}
	return append(own, shared...)
}

func (r *reader) renderVariables(s *node, groups []*node) {
	seen := map[string]bool{}
	for _, v := range r.variablesOf(s, groups) {
		v.ignore("sync", "fromDatabase", "fromService")
		name, value, generate := v.get("key").text(), r.relocate(v.get("value")), v.get("generateValue")
		switch isNew := r.isNew(v, name); {
		case seen[name]:
		case value.kind != absent && s.get("type").text() == "worker":
			if value.value != r.Env[name] { // a value such as ROLE=worker must not reach the web process
				r.leave(v, "the worker's own value of %s (see steppe env set)", name)
			}
		case !isNew:
		case value.kind != absent:
			r.variable(name, value)
		case !generate.empty() && !generate.isFalse():
			r.Generated = append(r.Generated, name)
		case !r.wire(name, v):
			r.require(name)
		}
		seen[name] = true
	}
}

// wire reports whether a database can set a variable.
func (r *reader) wire(name string, v *node) bool {
	from := v.get("fromDatabase").or(v.get("fromService"))
	source, property := from.get("name").text(), from.get("property").text()
	var d *Database
	if from.key == "fromDatabase" {
		d = r.database("postgres", source)
	} else if isCache(from) {
		d = r.database("valkey", source)
	}
	switch {
	case d == nil:
	case parts[d.Engine][property] == name:
		d.Parts = true
		seq.Put(&r.wired, name, d.Engine)
		return true
	case (property == "connectionString" || property == "connectionPoolString") && r.giveURL(d, name):
		return true
	}
	r.leave(from, "%s from the %s of %s (see steppe env set)", name, label(cmp.Or(property, "variables")), label(source))
	return false
}
