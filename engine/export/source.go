package export

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

const sourceSection = `
## Moving to another Steppe cluster with the source code

A deploy of this project runs the exported images, with databases as ordinary services. To go on deploying your code, run these
commands here instead, with its directory or repository in the place of CODE:

`

// recipe lists the commands that make an app from source code again.
type recipe struct {
	*project
	main  apps.Service
	lines []string
}

// sourceRecipe returns that part of the README, or "" for an app from files. It writes the files of variables that it names.
func (p *project) sourceRecipe() (string, error) {
	services := p.app.Services
	r := &recipe{project: p, main: services[max(0, slices.IndexFunc(services, func(s apps.Service) bool { return s.Main }))]}
	if r.main.Process == "" {
		return "", nil
	}
	app := p.app.Name
	r.run("app", "create", app)
	if err := r.addVariables(app, r.main, true); err != nil {
		return "", err
	}
	r.addData(app, r.main, true)
	r.addSettings(app, r.main)
	r.addDomains(app, r.main)
	r.run("deploy", "-name", app, "CODE")
	for _, s := range services {
		process := app + "/" + s.Process
		if err := r.addVariables(process, s, false); err != nil {
			return "", err
		}
		r.addData(process, s, false)
		if s.Name != r.main.Name {
			r.addSettings(process, s)
			r.addDomains(process, s)
		}
	}
	for _, c := range p.app.Crons {
		r.run(cronCommand(c, app+"/"+c.Service)...)
	}
	return sourceSection + strings.Join(r.lines, ""), nil
}

func (r *recipe) run(args ...string) {
	seq.AddOnce(&r.lines, "    steppe "+shellLine(args)+"\n")
}

// variablesOf returns those of a process's variables that all processes have alike, or else the others.
func (r *recipe) variablesOf(s apps.Service, shared bool) []apps.Variable {
	return seq.Select(s.Variables, func(v apps.Variable) bool {
		differs := func(other apps.Service) bool {
			return !slices.Contains(other.Variables, v) || r.env[other.Job][v.Name] != r.env[s.Job][v.Name]
		}
		return slices.ContainsFunc(r.app.Services, differs) != shared
	})
}

// addVariables writes one file for each combination of options.
func (r *recipe) addVariables(target string, s apps.Service, shared bool) error {
	files := map[string]map[string]string{}
	for _, v := range seq.Select(r.variablesOf(s, shared), func(v apps.Variable) bool { return v.Source == apps.FromSetting }) {
		options := "-plain"
		if v.Secret {
			options = "-secret"
		}
		if v.Build && shared {
			options += " -build"
		}
		if files[options] == nil {
			files[options] = map[string]string{}
		}
		files[options][v.Name] = r.env[s.Job][v.Name]
	}
	for _, options := range seq.SortedKeys(files) {
		file := "env/settings/" + plainName(target) + "." + plainName(options) + ".env"
		if err := r.writeEnv(file, s.Name, files[options]); err != nil {
			return err
		}
		r.run(slices.Concat([]string{"env", "set", target}, strings.Fields(options), []string{"-file", file})...)
	}
	return nil
}

// addData fills databases and volumes before they are attached, so that no release command meets an empty one.
func (r *recipe) addData(target string, s apps.Service, shared bool) {
	for _, d := range r.app.Databases {
		r.run("db", "create", d.Engine, "-name", d.Name, "-version", d.Version)
		if r.Dump != nil {
			r.run("db", "restore", "-yes", d.Name, "databases/"+d.Name+"/"+loadings[d.Engine].dump)
		}
		own := seq.Select(r.variablesOf(s, shared), func(v apps.Variable) bool { return v.Database == d.Name })
		urls := seq.Select(own, func(v apps.Variable) bool { return v.Part == "" })
		for _, v := range urls {
			attach := []string{"db", "attach", d.Name, target, "-variable", v.Name}
			if len(own) > len(urls) {
				attach = append(attach, "-parts")
			}
			r.run(attach...)
		}
	}
	for _, v := range s.Volumes {
		name := v.Name
		if v.Source == apps.FromSetting {
			name = apps.VolumeName(r.app.Name, v.Path)
		}
		if r.services["load-"+r.volumeName(v.Name)] != nil {
			r.run("volume", "import", name, "volumes/"+r.volumeName(v.Name)+"/files.tar")
		}
		lacks := func(other apps.Service) bool { return !slices.Contains(other.Volumes, v) }
		if v.Source == apps.FromSetting && slices.ContainsFunc(r.app.Services, lacks) != shared {
			r.run("set", target, "-volume", v.Path)
		}
	}
}

func (r *recipe) addSettings(target string, s apps.Service) {
	values := map[string]string{
		apps.KindCount: strconv.Itoa(s.Count), apps.KindCPU: strconv.Itoa(s.CPU), apps.KindMemory: fmt.Sprint(s.MemoryMB, "m"),
		apps.KindRelease: s.ReleaseCommand, apps.KindStart: s.Start, apps.KindHealth: s.Health, apps.KindPort: strconv.Itoa(s.Port),
		apps.KindStopTimeout: s.StopTimeout.String(), apps.KindCPULimit: fmt.Sprint(s.CPULimit),
	}
	var options []string
	if s.MemoryLimitMB != 0 && slices.Contains(s.Set, apps.KindMemory) {
		options, values[apps.KindMemory] = []string{"-reserve-memory", values[apps.KindMemory]}, ""
		if s.MemoryLimitMB > 0 {
			values[apps.KindMemory] = fmt.Sprint(s.MemoryLimitMB, "m")
		}
	}
	for _, kind := range seq.Select(s.Set, func(kind string) bool { return values[kind] != "" }) {
		options = append(options, "-"+kind, values[kind])
	}
	for _, path := range s.Disposable {
		options = append(options, "-disposable", path)
	}
	if len(options) > 0 {
		r.run(append([]string{"set", target}, options...)...)
	}
}

// addDomains puts the hosts with a password or a login last, because later ones would take it. A generated host is listed only for those.
func (r *recipe) addDomains(target string, s apps.Service) {
	isGuarded := func(d apps.Domain) bool { return d.User != "" || d.Team != nil }
	open := seq.Select(s.Domains, func(d apps.Domain) bool { return d.Source == apps.FromSetting && !isGuarded(d) })
	guarded := seq.Select(s.Domains, isGuarded)
	slices.SortStableFunc(guarded, func(a, b apps.Domain) int { return cmp.Compare(a.User, b.User) })
	for _, d := range slices.Concat(open, guarded) {
		add := []string{"domain", "add", target, d.Host}
		if d.User != "" {
			add = append(add, "-user", d.User)
		}
		if d.Team != nil {
			add = append(add, loginOptions(d.Team)...)
		}
		if d.Redirect != "" {
			add = append(add, "-redirect", d.Redirect)
		}
		if d.Compress {
			add = append(add, "-compress")
		}
		r.run(add...)
	}
}

func loginOptions(login *model.RouteLogin) []string {
	options := []string{"-login"}
	if len(login.Roles) > 0 {
		options = append(options, "-roles", strings.Join(login.Roles, ","))
	}
	if len(login.Open) > 0 {
		options = append(options, "-open", strings.Join(login.Open, ","))
	}
	return options
}

func cronCommand(c apps.Cron, target string) []string {
	if s := c.Source; s != nil {
		every := model.FormatDuration(apps.IntervalOf(c.Schedule))
		if s.Service == "" {
			target, _, _ = strings.Cut(target, "/")
		}
		return slices.Concat([]string{"env", "source", "-image=" + s.Image, "-audience=" + s.Audience, "-every=" + every, target, "--"}, c.Command)
	}
	add := []string{"cron", "add", "-name", c.Name, "-time-zone", c.TimeZone}
	if c.Timeout > 0 {
		add = append(add, "-timeout", c.Timeout.String())
	}
	return slices.Concat(add, []string{target, c.Schedule, "--"}, c.Command)
}
