package app

import (
	"context"
	"flag"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/command/region"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/apps/overview"
	"github.com/steppe-project/steppe/model/links"
)

// SettingCommands lists the commands that show and change an app's settings.
func SettingCommands() []*base.Command {
	return []*base.Command{
		appCreate, setCommand, envSet, envUnset, envMark, envList, envSource, domainAdd, domainDelete, domainList, cronAdd, cronDelete, cronList,
	}
}

const aboutSettings = "\n\nThe change is a release, which is taken back if it crashes. It stays through later runs of the app's files, " +
	"until they change the same value. APP is an app, a job, or APP/SERVICE."

// changing is embedded in the commands that make a release.
type changing struct {
	change apps.Change
	detach bool
	// stored is set once the change is kept for a later deploy.
	stored bool
}

func (c *changing) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&c.detach, "detach", false, "Return once the release has begun.")
	fs.BoolVar(&c.change.DryRun, "dry-run", false, "Check the change, and do not make it.")
	fs.BoolVar(&c.change.Force, "force", false, "Go on even if a new volume hides or lacks files, or a database loses its unlogged tables.")
	fs.StringVar(&c.change.Reason, "reason", "", "The `text` that steppe releases shows. Default: what has changed.")
}

func (c *changing) send(ctx context.Context, o *base.IO, app string) error {
	return region.Change(ctx, o, app, &c.change, func(o *base.IO, out *apps.Result) error { return c.follow(ctx, o, out) })
}

// follow shows what the change has done in one region.
func (c *changing) follow(ctx context.Context, o *base.IO, out *apps.Result) error {
	switch {
	case c.change.DryRun:
		out.Release = nil
		out.Notes = append(out.Notes, "The change would be accepted. Nothing was changed.")
	case out.Stored:
		c.stored = true
	case out.Release == nil && c.change.AddCron == nil && c.change.RemoveCron == "":
		out.Notes = []string{"It is set like that already."}
	}
	return follow.Change(ctx, o, out, c.detach)
}

// services reads the services that a name stands for.
func services(ctx context.Context, o *base.IO, name string) ([]apps.Service, error) {
	app, _, err := o.Client.Apps().Get(ctx, name, nil)
	if err != nil {
		return nil, err
	}
	if named := seq.Select(app.Services, func(s apps.Service) bool { return s.Named }); len(named) > 0 {
		return named, nil
	}
	return app.Services, nil
}

var setCommand = &base.Command{
	Name: "set", Synopsis: "Change an app's size, volumes, links, commands or image", Args: "APP", MinArgs: 1, MaxArgs: 1,
	Long: "Changes only what you name. -image, -volume, -uses, -disposable and -stop-timeout also go to the app's other services that run the same image. " +
		"-image lasts until the next run of the files. " +
		"Without such options, it shows the present values." + aboutSettings,
	Example: "steppe set shop -volume /app/media -health /up -start 'node dist/main.js'\n" +
		"steppe set shop -memory 1g -image nginx:1.29\nsteppe set shop/worker -count 3\nsteppe set shop -unset memory\nsteppe set shop",
	New: func() base.Runner { return &setting{} },

	WarnsOfRisks: true,
}

type setting struct {
	changing
	flags            *flag.FlagSet
	memory, reserved string
	count            int
	// replica and noReplica are for a database.
	replica, noReplica bool
	// These are stored as variables.
	build, output, builder string
}

func (s *setting) Flags(fs *flag.FlagSet) {
	s.flags = fs
	s.changing.Flags(fs)
	fs.StringVar(&s.change.Image, "image", "", "Run this `image`, after the app's release command.")
	fs.StringVar(&s.memory, "memory", "", "The `amount` of memory that each instance reserves and may use, such as 512m or 2g.")
	fs.StringVar(&s.reserved, "reserve-memory", "", "The `amount` of memory that each instance reserves. Its limit is never lowered for this.")
	fs.IntVar(&s.change.CPU, "cpu", 0, "The processor share of each instance, in `MHz`.")
	fs.Float64Var(&s.change.CPULimit, "cpu-limit", 0, "The most `cores` that each instance may use, such as 1.5.")
	fs.IntVar(&s.count, "count", 0, "The `number` of instances.")
	fs.BoolVar(&s.replica, "replica", false, "Give a PostgreSQL database a second server on another machine, which has every commit and takes over.")
	fs.BoolVar(&s.noReplica, "no-replica", false, "Remove a database's replica.")
	fs.StringVar(&s.change.ReleaseCommand, "release", "", "A shell `command`, such as a migration, that runs once in each new image.")
	fs.StringVar(&s.change.Start, "start", "", "The shell `command` that starts the service, in place of the image's or the Procfile's.")
	fs.StringVar(&s.build, "build", "", "The shell `command` that builds source code without a Dockerfile.")
	fs.StringVar(&s.output, "output", "", "The `directory` of such a build that is served as a static site.")
	fs.StringVar(&s.builder, "builder", "", "Build the source code with the Cloud Native Buildpacks of this `image`.")
	fs.StringVar(&s.change.Health, "health", "", "A `path`, such as /up, that an instance must answer without an error to get requests.")
	fs.IntVar(&s.change.Port, "port", 0, "The `port` at which the service listens. Its routes, checks and PORT follow.")
	fs.DurationVar(&s.change.StopTimeout, "stop-timeout", 0, "The `time` that an instance has to stop before it is killed, such as 25s.")
	fs.Var((*base.Strings)(&s.change.AddVolumes), "volume",
		"Keep this `directory`, or SQLite file, in a volume that all instances and cron jobs share. May be repeated.")
	fs.Var((*base.Strings)(&s.change.Disposable), "disposable", "Let the files at this `path` end with each instance. May be repeated.")
	fs.Var((*base.Strings)(&s.change.RemoveVolumes), "remove-volume", "Stop mounting the volume at this `directory`. It keeps its files. May be repeated.")
	fs.Var((*base.Strings)(&s.change.AddUses), "uses",
		"Get the address and credentials of this `service` or database, and start after it. Write NAMESPACE/NAME for another team's. May be repeated.")
	fs.Var((*base.Strings)(&s.change.RemoveUses), "remove-uses", "Stop using this `service` or database. May be repeated.")
	fs.Var((*base.Strings)(&s.change.AddOffers), "offer", "Let this `namespace` use the app's service. May be repeated.")
	fs.Var((*base.Strings)(&s.change.OfferVariables), "offer-variable", "Give the app's variable of this `name` to all that use it. May be repeated.")
	fs.Var((*base.Strings)(&s.change.RemoveOffers), "remove-offer", "Take the namespace or variable of this `name` out of the offer. May be repeated.")
	fs.Var((*base.Strings)(&s.change.Unset), "unset",
		"Go back to the file's value of a `setting`: image, memory, cpu, cpu-limit, count, autoscale, release, start, build, output, builder, "+
			"health, port, stop-timeout or disposable. May be repeated.")
}

func (s *setting) Run(ctx context.Context, o *base.IO, args []string) (err error) {
	options := []string{
		"image", "memory", "cpu", "count", "release", "start", "build", "output", "builder", "health", "port", "stop-timeout",
		"reserve-memory", "cpu-limit", "volume", "remove-volume", "disposable", "unset", "replica", "no-replica",
		"uses", "remove-uses", "offer", "offer-variable", "remove-offer",
	}
	given := seq.Select(options, func(name string) bool { return base.Given(s.flags, name) })
	if len(given) == 0 {
		return showServices(ctx, o, args[0])
	}
	if math.IsNaN(s.change.CPULimit) || math.IsInf(s.change.CPULimit, 0) { // JSON cannot carry those to the servers' check
		return model.Errorf(model.CodeInvalid, "-cpu-limit takes a number of cores, such as 1.5")
	}
	for _, name := range given {
		if f := s.flags.Lookup(name); name != "count" && name != "replica" && f.Value.String() == f.DefValue {
			return model.Errorf(model.CodeInvalid, "-%s cannot be %q: give a value, or go back to the file's with -unset", name, f.DefValue)
		}
	}
	if slices.Contains(given, "count") {
		s.change.Count = &s.count
	}
	if s.replica && s.noReplica {
		return model.Errorf(model.CodeInvalid, "give either -replica or -no-replica")
	} else if s.noReplica || slices.Contains(given, "replica") {
		s.change.Replica = &s.replica
	}
	if s.memory != "" {
		if s.change.MemoryMB, err = apply.Megabytes("-memory", s.memory); err != nil {
			return err
		}
	}
	if s.reserved != "" {
		if s.change.ReservedMemoryMB, err = apply.Megabytes("-reserve-memory", s.reserved); err != nil {
			return err
		}
	}
	s.asVariable("build", apps.EnvBuildCommand, s.build)
	s.asVariable("output", apps.EnvBuildOutput, s.output)
	s.asVariable("builder", apps.EnvBuilder, s.builder)
	return s.send(ctx, o, args[0])
}

// asVariable sets or unsets the variable that stands for an option.
func (s *setting) asVariable(option, name, value string) {
	c := &s.change
	if i := slices.Index(c.Unset, option); i >= 0 {
		c.Unset, c.UnsetEnv = slices.Delete(c.Unset, i, i+1), append(c.UnsetEnv, name)
	}
	if value == "" {
		return
	}
	if c.Env == nil {
		c.Env = map[string]string{}
	}
	c.Env[name], c.Plain = value, true
}

var buildOptions = map[string]string{apps.EnvBuildCommand: "build", apps.EnvBuildOutput: "output", apps.EnvBuilder: "builder"}

func showServices(ctx context.Context, o *base.IO, name string) error {
	list, err := services(ctx, o, name)
	if err != nil {
		return err
	}
	o.Table([]string{"Service", "Image", "Count", "CPU", "Memory", "Release Command", "Settings"}, base.Rows(list, func(s apps.Service) []string {
		o.Result("Services", s)
		cpu, memory := "-", "-" // until the first release decides
		if s.CPU > 0 {
			cpu = strconv.Itoa(s.CPU) + " MHz"
		}
		if s.MemoryMB > 0 {
			memory = base.Bytes(int64(s.MemoryMB) << 20)
		}
		if s.CPULimit > 0 {
			cpu += fmt.Sprintf(", up to %g cores", s.CPULimit)
		}
		if s.MemoryMB > 0 && s.MemoryLimitMB > 0 {
			memory += ", up to " + base.Bytes(int64(s.MemoryLimitMB)<<20)
		}
		return []string{
			s.Name, base.Dash(overview.ShortImage(s.Image)), strconv.Itoa(s.Count), cpu, memory,
			base.Dash(s.ReleaseCommand), base.Dash(strings.Join(s.Set, ", ")),
		}
	}))
	var rows [][]string
	for _, s := range list {
		values := map[string]string{
			apps.KindStart: s.Start, apps.KindHealth: s.Health, apps.KindPort: strconv.Itoa(s.Port), apps.KindStopTimeout: s.StopTimeout.String(),
			apps.KindDisposable: strings.Join(s.Disposable, ", "),
		}
		for _, kind := range seq.Select(s.Set, func(kind string) bool { return values[kind] != "" }) {
			rows = append(rows, []string{s.Name, kind, values[kind]})
		}
		for _, v := range seq.Select(s.Variables, func(v apps.Variable) bool { return s.Main && apps.IsBuildSetting(v.Name) }) {
			rows = append(rows, []string{s.Name, buildOptions[v.Name], v.Value})
		}
		for _, v := range seq.Select(s.Volumes, func(v apps.Volume) bool { return v.Source == apps.FromSetting }) {
			rows = append(rows, []string{s.Name, apps.KindVolume, v.Path})
		}
		for _, l := range seq.Select(s.Links, func(l apps.Link) bool { return l.Source == string(links.Uses) }) {
			rows = append(rows, []string{s.Name, apps.KindUses, o.Name(l.Namespace, l.Name)})
		}
		for _, offer := range s.Offers {
			rows = append(rows, []string{s.Name, apps.KindOffer, strings.Join(slices.Concat(offer.Namespaces, offer.Variables), ", ")})
		}
	}
	if len(rows) > 0 {
		o.Title("Further Settings")
		o.Table([]string{"Service", "Setting", "Value"}, rows)
	}
	return nil
}
