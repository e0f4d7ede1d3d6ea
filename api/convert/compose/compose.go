// Package compose converts a Compose project to job files and variables.
//
// Contract and invariants:
//
//   - A service becomes a job of its name, with one group and one task. Services that share
//     a network namespace are tasks of one job.
//   - The files are a Compose project or a stack for Swarm, which stack.go decides once.
//   - Beside other projects, only the job ids and service names that would collide are changed: see Site.
//   - Traefik's labels become routes, and a Traefik that reads Docker's socket is left out, unless another service
//     has port 80 or 443.
//   - x-steppe has a service's routes, autoscaling and release command, and a volume's attributes, with the names of job files.
//   - Separate and internal networks become network policies beside the jobs, so that they change no job.
//   - compose-go merges, interpolates and validates. Only local files are read.
//   - A field that fields.go does not list is refused, so a newer library drops nothing silently.
//   - The library warns through logrus' standard logger, which Convert takes over while it runs.
//
// Example:
//
//	result, err := compose.Convert([]convert.Source{{Name: "compose.yaml", Data: data}}, convert.Options{Env: os.Environ()})
package compose

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing/tags"
)

const (
	mapped  = convert.Mapped
	differs = convert.Differs
	dropped = convert.Dropped
	refused = convert.Refused
)

// project holds the state of converting one Compose project.
type project struct {
	*types.Project
	options convert.Options
	result  convert.Result
	noted   map[convert.Note]bool

	site         Site
	taken        map[string][]string // service names of other jobs, with each job's search domains
	takenJobs    map[string]bool
	ownJobs      map[string]*model.Job // the project's existing jobs, by their first service
	ownNames     map[string]bool       // service names that these jobs have
	networkNames []string              // the networks in use, except the project's default network
	needsSearch  bool                  // without DNS search domains, a name would resolve to another project
	uninspected  []string              // services whose image could not be inspected for volumes

	stack     bool   // the files are for Swarm
	named     bool   // the name was set explicitly, not taken from the directory
	dir       string // the project's directory as the user typed it
	documents []document
	tree      map[string]any    // the merged files, in the long syntax
	env       types.Mapping     // variables from the shell and .env
	paths     map[string]string // the absolute forms of the paths in include and extends
	above     map[string]bool   // the resolved form of each path that begins with .. after interpolation
	passwords map[string]string // the interpolated values that look secret, by name
	growth    int               // bytes that interpolation has added

	filledWith map[string][]string // for each interpolated text, the names of the passwords in it

	app         string            // see Site.App
	hasUnopened bool              // a value was sealed before the app was known
	opened      map[string]string // the values of the sealed texts
	read        []*readText       // the files that it has read

	coolify  *coolify // nil unless the files are a template
	proxy    proxy
	services map[string]*service
	binds    []*bindMount // bind mounts of paths in the project
	texts    []string     // settings and files, which may name addresses

	awaited map[string]bool     // services whose completion others wait for
	links   map[string][]string // further names of a service
	called  map[string][]int    // for each host name, the ports that it is mentioned with (NAME:PORT)
	built   map[string]string   // local names of built images
	writers map[string]int      // instances that mount a volume
	stored  map[string]bool     // paths of the variables added so far
}

// service is a service and the blocks of its job.
type service struct {
	types.ServiceConfig
	p                        *project
	job, group, task, config *convert.Block
	section                  string // the top-level field that notes point into, if that is not services
	id, kind                 string
	host                     *service            // the service whose job this one is a task of; usually itself
	guests                   []*service          // the other services that run as tasks of this service's job
	declared                 map[string]bool     // labels of the group's volumes
	anonymous                []string            // anonymous volumes, whose data outlives the container
	markers                  []string            // volumes that tie the group to a node
	catalog                  map[string][]string // for each of its DNS names, the names registered in the catalogue
	awaits                   []string            // the tasks of its job that must be healthy before it starts
	optional                 []string            // the labels of its job's dependencies that are not required
	restartsWith             []*service          // the dependencies whose changes restart it
	checksum                 string              // of its task
	stage                    *stage
	builtImage               string                // set if Options.Build has built it
	binds                    map[string]*bindMount // by target
	mounts, copies           []string
	nodePorts                []nodePort
	published                []string          // labels of the public ports without a fixed number
	hidden                   map[string]string // secret environment values, passed through a variable
	routes                   []route           // routes of all tasks in its job
	routed                   bool              // its labels have become routes
	asked                    []tags.Route      // routes that its labels request; closed routes if they were refused
	extension                extension
	refusal                  *tags.Refusal
	closed                   []*model.Route // closed routes of all tasks in its job
}

// Convert converts one project, as if it were alone in its namespace. Later sources override earlier ones.
func Convert(sources []convert.Source, o convert.Options) (*convert.Result, error) {
	return Apply(sources, o, func(outline Outline) (Site, error) { return Site{Name: outline.Name}, nil })
}

// Apply converts one project for a cluster that may already have jobs. locate returns the project's Site, which tells its
// existing jobs from the others.
func Apply(sources []convert.Source, o convert.Options, locate func(Outline) (Site, error)) (*convert.Result, error) {
	if len(sources) == 0 {
		return &convert.Result{}, nil
	}
	o.Namespace = cmp.Or(o.Namespace, model.DefaultNamespace)
	p, err := open(sources, o, "")
	if err != nil {
		return nil, err
	}
	site, err := locate(p.outline())
	if err != nil {
		return nil, err
	}
	// The name is part of volume and network names, the files may interpolate it, and a template's values are kept under it.
	isRenamed := site.Name != p.Name || p.coolify != nil && site.Name != p.coolify.Project
	if isRenamed {
		o.Project = site.Name
	}
	if isRenamed || p.hasUnopened {
		if p, err = open(sources, o, site.App); err != nil {
			return nil, err
		}
	}
	p.app = site.App
	p.settle(site)
	return p.convert()
}

// open loads a project. Without the name of its app, sealed values stay as they are.
func open(sources []convert.Source, o convert.Options, app string) (*project, error) {
	p := &project{
		app: app, options: o, noted: map[convert.Note]bool{}, passwords: map[string]string{}, awaited: map[string]bool{},
		links: map[string][]string{}, called: map[string][]int{}, built: map[string]string{}, writers: map[string]int{}, stored: map[string]bool{},
		services: map[string]*service{}, above: map[string]bool{}, filledWith: map[string][]string{},
	}
	defer p.catchWarnings()()
	if err := p.load(sources); err != nil {
		return nil, err
	}
	for name, config := range p.Services {
		s := &service{ServiceConfig: config, p: p, hidden: map[string]string{}, declared: map[string]bool{}}
		s.Deploy = cmp.Or(s.Deploy, &types.DeployConfig{})
		s.host = s
		p.services[name] = s
	}
	return p, nil
}

func (p *project) convert() (*convert.Result, error) {
	defer p.catchWarnings()() // from parsing env files
	p.decideStack()
	p.replaceTraefik()
	p.review(nil, "", p.tree)
	p.reviewNetworks()
	var services []*service
	for _, name := range keys(p.services) {
		services = append(services, p.services[name])
	}
	if err := p.buildImages(services); err != nil {
		return nil, err
	}
	// Each step needs the one before it done for all services.
	for _, step := range []func(*service){
		(*service).noteRewritten, (*service).readTemplates,
		(*service).readBuild, (*service).join, (*service).gatherMounts, (*service).announce, (*service).findAnonymous,
		(*service).readExtension, (*service).followTemplate, (*service).readLabels, (*service).placeRoutes,
	} {
		for _, s := range services {
			step(s)
		}
	}
	p.noteUnasked()
	p.noteStrayExtension(services)
	hosts := slices.DeleteFunc(slices.Clone(services), (*service).isGuest)
	p.nameJobs(hosts)
	p.pin(services)
	for _, host := range hosts {
		for _, s := range host.members() {
			if err := s.write(); err != nil {
				return nil, err
			}
		}
	}
	for _, s := range services { // names and ports depend on the files and settings of all services
		s.writeTaskMeta()
		s.claimNames()
		s.checkAliases(services)
	}
	for _, s := range services {
		s.nameAuthServers()
	}
	for _, s := range services {
		s.register()
		s.fixedAddresses()
	}
	for _, s := range hosts {
		p.result.Jobs = append(p.result.Jobs, s.finish())
	}
	for _, name := range keys(p.DisabledServices) {
		if job := p.ownJobs[name]; job != nil {
			p.result.Dormant = append(p.result.Dormant, job)
		}
	}
	slices.SortStableFunc(p.result.Notes, func(a, b convert.Note) int {
		return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Line, b.Line), cmp.Compare(a.Text, b.Text))
	})
	p.describeSource(services)
	return &p.result, nil
}

func (s *service) readBuild() {
	s.stage = readDockerfile(s.Build)
	s.inheritHealth()
}

// announce records the facts about a service that converting the other services needs.
func (s *service) announce() {
	for name, d := range s.DependsOn {
		if d.Condition == types.ServiceConditionCompletedSuccessfully {
			s.p.awaited[name] = true
		}
	}
	for _, link := range s.Links {
		if name, alias, ok := strings.Cut(link, ":"); ok {
			s.p.links[name] = append(s.p.links[name], alias)
		}
	}
	for _, v := range s.Volumes {
		s.p.writers[s.p.Volumes[v.Source].Name] += s.GetScale()
	}
	if s.Build != nil {
		s.p.built[strings.TrimSuffix(s.dockerName(), ":latest")] = s.image()
	}
}

func (s *service) write() error {
	var ports []string
	if s.isGuest() {
		s.job, s.group = s.host.job, s.host.group
		s.placement()
	} else {
		s.job = convert.NewJob(s.id)
		s.schedule()
		ports = s.publish()
		s.declareMarkers()
		for _, member := range s.members() {
			member.declareVolumes()
			member.declareAnonymous()
		}
	}
	s.task = s.group.Add("task", s.Name).Set("driver", "docker")
	if s.isGuest() {
		s.task.Add("lifecycle").Set("hook", "poststart").Set("sidecar", s.isSidecar())
		s.restart(s.task)
	}
	s.config = s.task.Add("config").Set("image", s.image()).Set("ports", ports)
	s.build()
	s.process()
	s.container()
	s.privileges()
	s.resources()
	s.storage()
	err := s.environment()
	s.checksum = fmt.Sprintf("%08x", crc32.ChecksumIEEE(s.task.Bytes()))
	return err
}

func (p *project) note(at convert.Place, v convert.Verdict, format string, args ...any) {
	if n := (convert.Note{Place: at, Verdict: v, Text: fmt.Sprintf(format, args...)}); !p.noted[n] {
		p.noted[n] = true
		p.result.Notes = append(p.result.Notes, n)
	}
}

func (s *service) path(field string) []string {
	return append([]string{cmp.Or(s.section, "services"), s.Name}, strings.FieldsFunc(field, func(r rune) bool { return r == '.' })...)
}

// isWritten reports whether a file has a field of the service, as opposed to compose-go having added it.
func (s *service) isWritten(field ...string) bool {
	path := append(s.path(""), field...)
	return s.p.spots(path)[0].depth == len(path)
}

func (s *service) at(field string) convert.Place { return s.p.at(s.path(field)...) }

func (s *service) note(field string, v convert.Verdict, format string, args ...any) {
	s.p.note(s.at(field), v, field+": "+format, args...)
}

// store adds a variable, once.
func (p *project) store(path string, items map[string]string) {
	if !p.stored[path] {
		p.stored[path] = true
		p.result.Variables = append(p.result.Variables, &model.Variable{Namespace: p.options.Namespace, Path: path, Items: items})
	}
}

func keys[V any](m map[string]V) []string { return seq.SortedKeys(m) }

func eachValue(m map[string]string, change func(string) string) map[string]string {
	changed := map[string]string{}
	for key, text := range m {
		changed[key] = change(text)
	}
	return changed
}

// setNonZero sets an attribute unless its value is zero.
func setNonZero[T comparable](b *convert.Block, name string, value T) {
	if value != *new(T) {
		b.Set(name, value)
	}
}
